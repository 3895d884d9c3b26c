// The one error of this package.
"use strict";

class OttlaError extends Error {
  name = "OttlaError";
}

module.exports = { OttlaError };
