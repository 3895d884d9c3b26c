"""Finds the folder of a suite: directly in compat-tests, or in the folder of its area."""

from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
AREAS = ("services", "storage", "migration", "operations", "packaging")


def folder_of(suite: str) -> Path:
    """The folder does not exist for a suite that keeps its files in another suite's folder."""
    return next((TESTS / area / suite for area in AREAS if (TESTS / area / suite).is_dir()), TESTS / suite)
