"""Converts the help of the programs to man pages."""

import re
from pathlib import Path

from System.processes import require, run


def man_pages(program: Path, version: str, date: str) -> dict[str, str]:
    """Return the pages of a program and of each command that its help lists, by page name."""
    overview = run(program, "--help")
    helps = {program.name: overview}
    # A command is listed either in a table or in an example.
    listed = re.findall(r"^  ([a-z][a-z-]*(?: [a-z][a-z-]*)*)(?= |$)", overview, re.MULTILINE)
    for entry in listed:
        words = entry.split()
        if words[0] == program.name:
            words = words[1:2]
        if words and words != ["version"]:
            name = " ".join([program.name, *words])
            helps[name] = run(program, *words, "--help")
    pages = {}
    for name, text in helps.items():
        related = [other for other in helps if other != name and program.name in (name, other)]
        pages[name.replace(" ", "-")] = page(name, text, related, version, date)
    return pages


def page(name: str, text: str, related: list[str], version: str, date: str) -> str:
    paragraphs = text.strip().split("\n\n")
    summary = "kvstore command"
    title = re.match(rf"{re.escape(name)}: (.*)", paragraphs[0], re.DOTALL)
    if title:
        summary = " ".join(title[1].split())
        del paragraphs[0]
    sections: dict[str, list[str]] = {"SYNOPSIS": [], "DESCRIPTION": [], "EXAMPLES": []}
    for paragraph in paragraphs:
        if paragraph.startswith("usage: "):
            sections["SYNOPSIS"] += [escape(" ".join(paragraph.split()[1:]))]
        else:
            is_example = paragraph.startswith(f"  {name.split()[0]} ")
            sections["EXAMPLES" if is_example else "DESCRIPTION"] += block(paragraph)
    require(sections["DESCRIPTION"], f"'{name} --help' printed no description")
    references = [f"\\fB{escape(other.replace(' ', '-'))}\\fR(1)" for other in related]
    sections["SEE ALSO"] = [",\n".join(references)] if references else []
    page_name = escape(name.replace(" ", "-"))
    lines = [f'.TH {page_name.upper()} 1 {date} "kvstore {version}" "kvstore manual"']
    lines += [".nh", ".ad l", ".SH NAME", f"{page_name} \\- {escape(summary)}"]
    for heading, body in sections.items():
        lines += [f".SH {heading}", *body] if body else []
    return "\n".join(lines) + "\n"


def block(paragraph: str) -> list[str]:
    """Convert a paragraph. In a table, an entry is indented by two spaces and its text by more."""
    lines = paragraph.splitlines()
    output: list[str] = []
    if len(lines) > 1 and lines[0].endswith(":") and lines[1].startswith("  "):
        output += [".SS " + escape(lines.pop(0).removesuffix(":"))]
    in_text = False
    for line in lines:
        if re.match(r"  \S", line):
            term, *description = re.split(" {2,}", line.strip(), maxsplit=1)
            output += [".TP", f"\\fB{escape(term)}\\fR", *map(escape, description)]
            in_text = False
            continue
        if not line.startswith(" ") and not in_text:
            output.append(".PP")
            in_text = True
        output.append(escape(line.strip()))
    return output


def escape(text: str) -> str:
    """Protect text from roff, so that flags and quotes can be copied from the page."""
    special = {"\\": "\\e", "-": "\\-", "'": "\\(aq", '"': "\\(dq", "~": "\\(ti", "`": "\\(ga"}
    escaped = "".join(special.get(c, c) if c.isascii() else f"\\[u{ord(c):04X}]" for c in text)
    return "\\&" + escaped if escaped.startswith(".") else escaped
