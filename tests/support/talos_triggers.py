"""The default OOM trigger in Talos' source code."""

import json
from pathlib import Path


_FILE = Path(__file__).parents[1] / "data" / "vectors" / "talos-triggers.json"
_ENTRIES = json.loads(_FILE.read_text(encoding="utf-8"))["triggers"]
#: The text of the trigger by release tag, such as v1.13.0.
TRIGGERS_IN_TALOS: dict[str, str] = {
    tag: entry["text"] for entry in _ENTRIES for tag in entry["commits"]
}
