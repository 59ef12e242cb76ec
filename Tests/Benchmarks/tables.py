"""Formats figures as Markdown tables."""

from collections.abc import Iterable, Sequence
from statistics import median


def table(heading: Sequence[str], rows: Iterable[Sequence[str]], labels: int = 1) -> str:
    """The first `labels` columns are aligned to the left, and the others to the right."""
    rule = ["---"] * labels + ["---:"] * (len(heading) - labels)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (heading, rule, *rows))


def ratios(ours: list[float], theirs: list[float]) -> list[float]:
    return [one / other for one, other in zip(ours, theirs, strict=True)]


def median_and_range(values: list[float], decimals: int = 2) -> list[str]:
    middle, low, high = (f"{pick(values):.{decimals}f}" for pick in (median, min, max))
    return [middle, f"{low} to {high}"]
