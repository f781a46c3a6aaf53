"""Replay a recording with Talos' default OOM policy, and print each victim.

Usage: python examples/library/victim.py examples/recordings/storm.jsonl.gz
"""

import sys

from memqos import oom
from memqos.adapters.oom.reader import read_recording
from memqos.oom.recording import replay


config = oom.parse_config()  # Pass the text of an OOMConfig to test your own policy.
for step in replay(config, read_recording(sys.argv[1])):
    if step.fired and step.victim:
        print(f"{step.seconds:.1f}s: would kill {step.victim.path}")
