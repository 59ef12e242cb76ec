"""The project's floors and goals, which the section `throughput` prints."""

from dataclasses import dataclass
from statistics import median

from Benchmarks.tables import median_and_range, table


@dataclass(frozen=True)
class Target:
    """One row of the table of floors. It has the values of all rounds for each of its measures."""

    title: str
    floor: float
    goal: float
    measures: list[list[float]]
    unit: str = "×"
    is_cost: bool = False

    def cells(self) -> list[str]:
        def verdicts(bound: float, measures: list[list[float]]) -> str:
            met = (median(m) <= bound if self.is_cost else median(m) >= bound for m in measures)
            return " and ".join("met" if each else "**missed**" for each in met)

        def middle(measures: list[list[float]]) -> str:
            return " and ".join(f"{median(values):.2f} {self.unit}" for values in measures)

        return [
            self.title,
            f"{self.floor:g} {self.unit}",
            f"{self.goal:g} {self.unit}",
            middle(self.measures),
            " and ".join(median_and_range(values)[1] for values in self.measures),
            verdicts(self.floor, self.measures),
            verdicts(self.goal, self.measures),
        ]


def targets_table(targets: list[Target]) -> str:
    heading = ["Measure", "Floor", "Goal", "Median", "Range", "Floor is", "Goal is"]
    return table(heading, (target.cells() for target in targets))
