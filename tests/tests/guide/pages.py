"""Turns pages of the book into a Bash script that checks the outputs which they show.

    script PART       print the script of one of `PARTS`
    audit             fail if a page of Start, Use, Operate or Simulator is in no part,
                      or a block is neither run nor excused
    commands TITLE    print the commands of the section `PAGE: HEADING`
    cell PAGE         run a page's cells in IPython
    python PAGE       run a page's blocks of Python
    compare EXPECTED  compare standard input with a shown output

A block `sh` runs. The blocks `python` of a page run as one program, at the place of the first. A
block `text` is the standard output of the block before it, where `…` stands for any text, and alone
on a line for any lines. A block `hocon` must pass `doyen config check` on top of the server's file,
or with `<!-- continued -->` on top of the block before it. Any other block needs a comment on the
line above: `<!-- file: NAME -->`, `<!-- cell -->` or `<!-- not run: REASON -->`.

In the part `operate`, each page with commands gets a new server from `server.sh`. A block with
`<!-- applied -->` is added to that server's file, and the server restarts.

The part `user` has one server, the guide's `doyen dev`. Its blocks with `<!-- applied -->`, also
those of `sh`, take effect before that start, and one with `<!-- last -->` runs after all pages.
"""

from __future__ import annotations

import io
import re
import shlex
import sys
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path

PROGRAM = Path(__file__).resolve()
BOOK = PROGRAM.parents[3] / "docs/src"
OPERATIONS = """
    high-availability restart running proxies postgresql zookeeper cluster-mode containers security
    authentication permissions tls quotas spares contexts sizing upgrade troubleshooting
"""
USE = """
    guide/start concepts jobs/applications jobs/projects jobs/dependencies guide/schedule jobs/queue
    jobs/supervision jobs/shared-applications jobs/sql jobs/tables notebooks connect tools
    jobs/observing clients jobs/classes livy operations/migration operations/spark-ui
"""
SIMULATOR = "index debugging compare coverage schedule suite"
# The pages that share a shell. `mod.rs` has a test for each part.
PARTS = {
    "user": [f"{name}.md" for name in USE.split()],
    "failover": ["guide/failover.md"],
    "site": ["operations/secured-site.md", "guide/monitor.md", "operations/backup.md"],
    "operate": [f"operations/{name}.md" for name in OPERATIONS.split()],
    "simulator": [f"simulation/{name}.md" for name in SIMULATOR.split()],
}
SETTINGS = ("hocon", "continued", "applied")
# What runs the blocks of each kind.
INTERPRETERS = {"cell": '"$NOTEBOOK_PYTHON"', "python": 'PYTHONPATH="$PYTHON_CLIENT" python3'}
TOKEN = re.compile(
    r"^## (?P<title>[^\n]+)"
    r"|^(?:<!-- (?P<mark>[^\n]+) -->\n)?```(?P<language>\w*)\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)


@dataclass
class Step:
    kind: str
    place: str
    text: str
    argument: str = ""
    language: str = ""
    output: str | None = None


def sections(page: str) -> dict[str, list[Step]]:
    source = (BOOK / page).read_text(encoding="utf-8")
    stray = re.search(r"(```|~~~|\n\n {4}).*", TOKEN.sub("", source))
    assert not stray, f"{page}: no test runs this block: {stray}"
    steps: list[Step] = []
    found = {page: steps}
    for token in TOKEN.finditer(source):
        place = f"{page}:{len(source[: token.start()].splitlines()) + 1}"
        kind, _, argument = (token["mark"] or token["language"] or "").partition(": ")
        if token["title"]:
            steps = found.setdefault(f"{page}: {token['title']}", [])
        elif kind == "text":
            runs = steps and steps[-1].kind in ("sh", *INTERPRETERS)
            has_command = runs and steps[-1].output is None
            assert has_command, f"{place}: this output follows no command that runs"
            steps[-1].output = token["text"]
        else:
            is_known = (
                kind == "sh"
                or (kind in ("file", "not run") and argument.strip())
                or (kind in SETTINGS and page in PARTS["operate"] + PARTS["user"])
                or (kind in ("last", *INTERPRETERS) and page in PARTS["user"])
            )
            assert is_known, f"{place}: no test runs this block; mark it <!-- not run: REASON -->"
            steps.append(Step(kind, place, token["text"], argument, token["language"]))
    return found


def steps_of(kind: str, *pages: str) -> list[Step]:
    all_steps = (step for page in pages for steps in sections(page).values() for step in steps)
    return [step for step in all_steps if step.kind == kind]


def checks() -> dict[str, str]:
    pieces = re.split(r"(?m)^## (.+)\n", PROGRAM.with_name("checks.sh").read_text(encoding="utf-8"))
    return dict(zip(pieces[1::2], pieces[2::2]))


def script(part: str) -> str:
    program = shlex.quote(str(PROGRAM))
    lines = ['set -eux -o pipefail; cd "$LAB"', f"PAGES={program}"]
    if part in ("operate", "user"):
        lines.append(PROGRAM.with_name("server.sh").read_text(encoding="utf-8"))
    if part == "user":
        lines.append("CONFIG=doyen.conf; apply_all() {")
        for step in steps_of("applied", *PARTS[part]):
            addition = f"printf %s {shlex.quote(step.text)} >>$CONFIG"
            lines.append(step.text if step.language == "sh" else addition)
        lines.append("}")
    for page in PARTS[part]:
        if part == "operate":
            lines.append("new_site")
        lines.append(checks().get(f"before {page}", ""))
        has_server = part == "operate" and steps_of("sh", page)
        if has_server:
            lines.append("start_server")
        for title, steps in sections(page).items():
            for step in steps:
                lines.append(f": {step.place}")
                if step.kind == "file":
                    lines.append(f"printf %s {shlex.quote(step.text)} >{step.argument}")
                elif step.kind in SETTINGS and (step.kind, part) != ("applied", "user"):
                    lines.append(f"{step.kind} {shlex.quote(step.text)}")
                elif step.kind in INTERPRETERS and step == steps_of(step.kind, page)[0]:
                    lines.append(f"{INTERPRETERS[step.kind]} {program} {step.kind} {page}")
                elif step.kind == "sh" and step.output is None:
                    lines.append(step.text)
                    # `set -e` overlooks a failure within `a && b`.
                    lines.append("[ $? = 0 ]" if part == "site" else "")
                elif step.kind == "sh" and step.output is not None:
                    lines.append(f'{{\n{step.text}}} >"$LAB/shown"')
                    expected = shlex.quote(step.output)
                    lines.append(f'python3 {program} compare {expected} <"$LAB/shown"')
            lines.append(checks().get(title, ""))
        if has_server:
            lines.append("stop_server")
    lines += [step.text for step in steps_of("last", *PARTS[part])]
    lines.append("stop_server" if part == "user" else "")
    return "\n".join(lines)


def matches(expected: str, actual: str) -> bool:
    def lines(text: str) -> list[str]:
        return [" ".join(line.split()) for line in text.splitlines() if line.strip()]

    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
        for line in lines(expected)
    )
    return bool(re.fullmatch(pattern, "".join(line + "\n" for line in lines(actual))))


def compare(expected: str, actual: str) -> None:
    print(actual, end="")
    assert matches(expected, actual), f"the guide shows\n{expected}but the output is\n{actual}"


def cells(page: str) -> None:
    from IPython.core.interactiveshell import InteractiveShell

    shell = InteractiveShell.instance()
    for step in steps_of("cell", page):
        with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as errors:
            result = shell.run_cell(step.text)
        # sparkmagic reports a failure only on standard error.
        failure = re.search(r"(?i)\berror\b", errors.getvalue())
        has_failed = not result.success or failure
        assert not has_failed, f"{step.place}\n{out.getvalue()}{errors.getvalue()}"
        # A browser shows this widget as a progress bar, and then removes it.
        compare(step.output or "…", re.sub(r"FloatProgress\(.*", "", out.getvalue()))


def python(page: str) -> None:
    names: dict[str, object] = {}
    for step in steps_of("python", page):
        with redirect_stdout(io.StringIO()) as out:
            exec(compile(step.text, step.place, "exec"), names)
        compare(step.output or "…", out.getvalue())


def audit() -> None:
    pages = {page for part in PARTS.values() for page in part}
    chapters = {str(path.relative_to(BOOK)) for path in (BOOK / "guide").rglob("*.md")}
    summary = (BOOK / "SUMMARY.md").read_text(encoding="utf-8")
    for title in ["Start", "Use", "Operate", "Simulator"]:
        listed = summary.split(f"\n# {title}\n")[1].split("\n# ")[0]
        chapters.update(re.findall(r"\]\((.+)\)", listed))
    # Its commands install packages as root; the tests `packages::` do that.
    chapters.remove("operations/install.md")
    # These two are generated, and have no examples.
    chapters -= {"simulation/commands.md", "simulation/properties.md"}
    # `sim/tests/sim/service/page.rs` builds its crate.
    chapters.remove("simulation/own-service.md")
    assert chapters <= pages, f"no test runs {chapters - pages}"
    titles = {title for page in pages for title in sections(page)}
    titles.update(f"before {page}" for page in pages)
    assert set(checks()) <= titles, f"the guide lacks the sections {set(checks()) - titles}"
    assert matches("…\na … c", "first\n a  b c\n")
    assert not matches("a … c", "a b c\nmore\n")
    assert not matches("a … c", "a b\nb c\n")


if __name__ == "__main__":
    verb, *arguments = sys.argv[1:]
    if verb == "script":
        print(script(arguments[0]))
    elif verb == "commands":
        section = sections(arguments[0].partition(": ")[0])[arguments[0]]
        print("".join(step.text for step in section if step.kind == "sh"))
    elif verb == "compare":
        compare(arguments[0], sys.stdin.read())
    elif verb == "cell":
        cells(arguments[0])
    elif verb == "python":
        python(arguments[0])
    else:
        assert verb == "audit", __doc__
        audit()
