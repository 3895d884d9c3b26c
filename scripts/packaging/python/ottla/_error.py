"""The one exception of this package."""


class OttlaError(Exception):
    """The broker failed to start, rejected a fault, or is not responding. The message gives the reason."""
