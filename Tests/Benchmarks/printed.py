"""For tests: reads the tables that the benchmarks print."""

import re

NUMBER = r"\d[\d,]*(?:\.\d+)?"
QUANTITY = rf"{NUMBER}(?:%| (?:%|×|s|ms|MB|MiB))?"

Table = list[dict[str, str]]


def read_tables(text: str) -> list[Table]:
    """Return each table as a list of rows. Every column that is aligned right must have figures."""
    tables = []
    for block in re.findall(r"(?:^\|.*\n)+", text, re.MULTILINE):
        heading, rule, *rows = (line[2:-2].split(" | ") for line in block.splitlines())
        assert rows, block
        for row in rows:
            for _, alignment, cell in zip(heading, rule, row, strict=True):
                if alignment == "---:":
                    assert re.fullmatch(rf"{QUANTITY}(?:(?: to|,) {QUANTITY})?", cell), block
        tables.append([dict(zip(heading, row)) for row in rows])
    return tables


def column(table: Table, title: str) -> list[str]:
    return [row[title] for row in table]


def number(cell: str) -> float:
    return float(re.findall(NUMBER, cell)[0].replace(",", ""))
