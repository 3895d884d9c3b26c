"""The one exception of this package."""


class OttlaError(Exception):
    """The broker did not start, refused a fault, or does not answer. The message says why."""
