"""A notebook with the unmodified sparkmagic, and then the `livy` package: `URL SPARK_HOME`.

It says when a server is to be killed, and goes on once a file of that name is in its folder.
"""

import base64
import io
import json
import os
import sys
import time
from contextlib import redirect_stderr, redirect_stdout
from typing import Any

URL, SPARK_HOME = sys.argv[1:]
HERE = os.getcwd()
os.environ["SPARKMAGIC_CONF_DIR"] = os.environ["IPYTHONDIR"] = HERE


def wait_for(step: str) -> None:
    print(step, flush=True)
    while not os.path.exists(step):
        time.sleep(0.1)


class Notebook:
    def __init__(self) -> None:
        from IPython.core.interactiveshell import InteractiveShell

        self.shell = InteractiveShell.instance()
        self.shown: list[dict[str, Any]] = []
        self.shell.display_pub.publish = lambda data, **_: self.shown.append(data)
        self.shell.display_formatter.active_types = self.shell.display_formatter.format_types
        self.run("%load_ext sparkmagic.magics")

    def run(self, cell: str, expected: str = "") -> None:
        with redirect_stdout(io.StringIO()) as text, redirect_stderr(text):
            self.shell.run_cell(cell)
        assert expected in text.getvalue(), f"{cell}\n{text.getvalue()}"


def with_sparkmagic() -> None:
    book = Notebook()
    # This Python has Matplotlib, and Spark's has not.
    conf = {"python.executable": sys.executable, "spark.home": SPARK_HOME}
    book.run("%%spark config\n" + json.dumps({"conf": conf, "driverMemory": "700m"}))
    book.run(f"%spark add -s notes -l python -u {URL} -t None", "available as 'spark'")
    book.run("%%spark\nruns = ['first']\nspark.range(3).createTempView('three')\nruns", "first")
    wait_for("between-cells")
    book.run(
        "%%spark\nimport os, time\nruns.append('long')\n"
        f"open('{HERE}/begun', 'w').close()\n"
        f"while not os.path.exists('{HERE}/in-a-cell'): time.sleep(0.1)\n'done'",
        "done",
    )
    book.run("%%spark\nruns", "['first', 'long']")
    book.run("%%spark\nruns[7]", "IndexError")
    book.run("%%spark -c sql -o rows -q\nSELECT id * 2 AS twice FROM three ORDER BY id")
    assert list(book.shell.user_ns["rows"]["twice"]) == [0, 2, 4]
    book.run("%%spark\nimport matplotlib.pyplot as plt\nplt.plot([1, 2])\n%matplot plt")
    image = book.shown[-1]["image/png"]
    assert (image if isinstance(image, bytes) else base64.b64decode(image))[1:4] == b"PNG"
    with_livy()
    wait_for("driver")
    book.run("%%spark\nruns", "doyen: context livy-session-0")
    book.run("%spark cleanup")


def with_livy() -> None:
    import requests
    from livy import LivySession, SessionKind

    attach = {"doyen.context": requests.get(f"{URL}/contexts", timeout=60).json()[0]}
    with LivySession.create(URL, spark_conf=attach) as session:
        session.run("frame = spark.range(2).toDF('id'); frame.createGlobalTempView('two')")
        assert list(session.download("frame")["id"]) == [0, 1]
    with LivySession.create(URL, kind=SessionKind.SQL, spark_conf=attach) as session:
        assert list(session.download_sql("SELECT * FROM global_temp.two")["id"]) == [0, 1]


if __name__ == "__main__":
    with_sparkmagic()
