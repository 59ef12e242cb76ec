"""Draws latency against throughput, and goodput against the offered load, as SVG."""

import math
from collections.abc import Iterator
from itertools import count

from Benchmarks.loads import Figures

WIDTH, HEIGHT = 720, 400
LEFT, RIGHT, TOP, BOTTOM = 70, 690, 70, 345
# These colors are also distinct for readers with a color vision deficiency.
COLORS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7")
DASHES = {"p50": "none", "p99": "6 4"}


def text(x: float, y: float, content: str, anchor: str = "middle", more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"{more}>{content}</text>'


def line(
    points: list[tuple[float, float]], color: str, dashes: str = "none", width: int = 2
) -> str:
    path = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
    style = f'stroke="{color}" stroke-width="{width}" stroke-dasharray="{dashes}"'
    return f'<polyline points="{path}" fill="none"\n  {style}/>'


def grid(
    x_title: str, xs: list[tuple[float, str]], y_title: str, ys: list[tuple[float, str]]
) -> Iterator[str]:
    """Draw both axes, given the coordinate and the label of each tick."""
    for x, label in xs:
        yield line([(x, TOP), (x, BOTTOM)], "#ddd", width=1)
        yield text(x, BOTTOM + 18, label)
    for y, label in ys:
        yield line([(LEFT, y), (RIGHT, y)], "#ddd", width=1)
        yield text(LEFT - 8, y + 4, label, "end")
    yield text((LEFT + RIGHT) / 2, BOTTOM + 42, x_title)
    yield text(-(TOP + BOTTOM) / 2, 18, y_title, more=' transform="rotate(-90)"')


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
        xs = [(self.x(n * self.step), f"{n * self.step:,.0f}") for n in range(self.steps + 1)]
        ys = [(self.y(10**n), f"{10**n / 1000:,g}") for n in range(self.lowest, self.highest + 1)]
        return grid("Completed operations per second", xs, "Latency in ms", ys)


def curve(
    position: int, name: str, points: list[tuple[float, float]], color: str, dashes: str = "none"
) -> Iterator[str]:
    """Draw a line with its points, and its entry at `position` in the legend."""
    yield line(points, color, dashes)
    yield from (f'<circle cx="{x:.0f}" cy="{y:.0f}" r="3" fill="{color}"/>' for x, y in points)
    legend = LEFT + 155 * position
    yield line([(legend, 48), (legend + 26, 48)], color, dashes)
    yield text(legend + 32, 52, name, "start")


def picture(title: str, parts: list[str]) -> str:
    size = f'width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}"'
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size}',
        '  font-family="sans-serif" font-size="13">',
        f"<title>{title}</title>",
        '<rect width="100%" height="100%" fill="white"/>',
        text(LEFT, 24, title, "start", ' font-size="16"'),
    ]
    return "\n".join([*head, *parts, "</svg>\n"])


def plot(title: str, systems: dict[str, list[Figures]]) -> str:
    """Connect the results of each system in the order of their offered rates."""
    axes = Axes([result for results in systems.values() for result in results])
    parts = list(axes.draw())
    positions = count()
    for (name, results), color in zip(systems.items(), COLORS):
        for quantile, dashes in DASHES.items():
            points = [(axes.x(r["goodput_per_s"]), axes.y(r[f"{quantile}_us"])) for r in results]
            parts += curve(next(positions), f"{name} {quantile}", points, color, dashes)
    return picture(title, parts)


def plot_goodput(title: str, loads: dict[str, list[tuple[float, float]]]) -> str:
    """Each point has the offered and the completed rate, as multiples of the capacity."""
    offered, completed = zip(*(point for points in loads.values() for point in points))
    columns, rows = math.ceil(max(1, *offered)), math.ceil(4 * max(1, *completed))

    def place(x: float, y: float) -> tuple[float, float]:
        return LEFT + (RIGHT - LEFT) * x / columns, BOTTOM - (BOTTOM - TOP) * 4 * y / rows

    xs = [(place(n, 0)[0], str(n)) for n in range(columns + 1)]
    ys = [(place(0, n / 4)[1], f"{n / 4:g}") for n in range(rows + 1)]
    parts = list(grid("Offered calls / capacity", xs, "Goodput / capacity", ys))
    for position, (name, points) in enumerate(loads.items()):
        parts += curve(position, name, [place(*point) for point in points], COLORS[position])
    return picture(title, parts)
