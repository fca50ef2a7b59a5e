"""Follows a page of the manual, as a reader would."""

import re
import subprocess

from tests import ROOT


def code_blocks(page):
    """Return the language and the text of each block, also of one in a list item."""
    pattern = r"^( *)```(\w+)\n(.*?)^\1```"
    blocks = re.findall(pattern, (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    return [(language, re.sub(f"(?m)^{indent}", "", text)) for indent, language, text in blocks]


def apply_diff(file, diff):
    for hunk in diff.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
        assert file.read_text().count(old) == 1
        file.write_text(file.read_text().replace(old, new))


def follow_page(page, folder, environment, programs):
    """Run a page's code blocks and return the results; `programs` names its Python files."""
    names, results = iter(programs), []

    def run(script):
        command = ["sh", "-ec", f". .venv/bin/activate\n{script}"]
        result = subprocess.run(
            command,
            cwd=folder,
            env=environment,
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        results.append(result)

    for language, text in code_blocks(page):
        match language:
            case "sh" if text not in ("make run\n", "make run\nmake test\n"):
                run(text)
            case "text":
                pattern = re.escape(text).replace(re.escape("..."), ".*")
                if "lost record" in text:  # Which order is lost depends on timing.
                    pattern = re.sub(r"\d+|cleo", r"\\w+", pattern)
                assert re.fullmatch(pattern, results[-1].stdout, re.DOTALL), results[-1]
            case "python":
                program = folder / next(names)
                program.write_text(text)
            case "diff":
                apply_diff(program, text)
    return results
