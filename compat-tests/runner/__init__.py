"""The rules of run.py: what a suite is, which suites are selected, and what counts as passed."""
