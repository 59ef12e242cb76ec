"""Draws latency against throughput as SVG, for deploy/bench --report."""

import math
from collections.abc import Iterator

from Benchmarks.loads import Figures

WIDTH, HEIGHT = 720, 400
LEFT, RIGHT, TOP, BOTTOM = 70, 690, 70, 345
# These colors are also distinct for readers with a color vision deficiency.
COLORS = ("#0072b2", "#d55e00")
DASHES = {"p50": "none", "p99": "6 4"}


def text(x: float, y: float, content: str, anchor: str = "middle", more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"{more}>{content}</text>'


def line(
    points: list[tuple[float, float]], color: str, dashes: str = "none", width: int = 2
) -> str:
    path = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
    style = f'stroke="{color}" stroke-width="{width}" stroke-dasharray="{dashes}"'
    return f'<polyline points="{path}" fill="none"\n  {style}/>'


class Axes:
    """A linear axis of operations per second, and a logarithmic axis of microseconds."""

    def __init__(self, results: list[Figures]) -> None:
        fastest = max(1, *(result["goodput_per_s"] for result in results))
        unit = 10.0 ** math.floor(math.log10(fastest))
        self.step = next(unit * n for n in (0.2, 0.5, 1, 2) if fastest <= 7 * unit * n)
        self.steps = math.ceil(fastest / self.step)
        self.lowest = math.floor(math.log10(max(1, min(r["p50_us"] for r in results))))
        self.highest = math.floor(math.log10(max(1, *(r["p99_us"] for r in results)))) + 1

    def x(self, rate: float) -> float:
        return LEFT + (RIGHT - LEFT) * rate / (self.step * self.steps)

    def y(self, microseconds: float) -> float:
        share = (math.log10(max(1, microseconds)) - self.lowest) / (self.highest - self.lowest)
        return BOTTOM - (BOTTOM - TOP) * share

    def draw(self) -> Iterator[str]:
        for n in range(self.steps + 1):
            x = self.x(n * self.step)
            yield line([(x, TOP), (x, BOTTOM)], "#ddd", width=1)
            yield text(x, BOTTOM + 18, f"{n * self.step:,.0f}")
        for exponent in range(self.lowest, self.highest + 1):
            y = self.y(10**exponent)
            yield line([(LEFT, y), (RIGHT, y)], "#ddd", width=1)
            yield text(LEFT - 8, y + 4, f"{10**exponent / 1000:,g}", "end")
        yield text((LEFT + RIGHT) / 2, BOTTOM + 42, "Completed operations per second")
        yield text(-(TOP + BOTTOM) / 2, 18, "Latency in ms", more=' transform="rotate(-90)"')


def plot(title: str, systems: dict[str, list[Figures]]) -> str:
    """Connect the results of each system in the order of their offered rates."""
    axes = Axes([result for results in systems.values() for result in results])
    size = f'width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size}',
        '  font-family="sans-serif" font-size="13">',
        f"<title>{title}</title>",
        '<rect width="100%" height="100%" fill="white"/>',
        text(LEFT, 24, title, "start", ' font-size="16"'),
        *axes.draw(),
    ]
    legend = LEFT
    for (name, results), color in zip(systems.items(), COLORS):
        for quantile, dashes in DASHES.items():
            points = [(axes.x(r["goodput_per_s"]), axes.y(r[f"{quantile}_us"])) for r in results]
            parts.append(line(points, color, dashes))
            parts += [
                f'<circle cx="{x:.0f}" cy="{y:.0f}" r="3" fill="{color}"/>' for x, y in points
            ]
            parts.append(line([(legend, 48), (legend + 26, 48)], color, dashes))
            parts.append(text(legend + 32, 52, f"{name} {quantile}", "start"))
            legend += 155
    return "\n".join([*parts, "</svg>\n"])
