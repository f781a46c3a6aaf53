"""The default OOM trigger in Talos' source code."""

import json

from tests.support.paths import DATA


_FILE = DATA / "vectors" / "talos-triggers.json"
_ENTRIES = json.loads(_FILE.read_text(encoding="utf-8"))["triggers"]
#: The text of the trigger by release tag, such as v1.13.0.
TRIGGERS_IN_TALOS: dict[str, str] = {
    tag: entry["text"] for entry in _ENTRIES for tag in entry["commits"]
}
