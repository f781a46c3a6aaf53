"""The regression cases in tests/data/reports."""

from pathlib import Path


CASES = Path(__file__).parents[1] / "data" / "reports"
