"""Whatever a team does, a new mistake fails, and each accepted one that remains passes."""

import shutil
import subprocess
from enum import Enum, auto
from itertools import count
from pathlib import Path
from random import Random

import pytest
from attrs import define

from tests.support.repository.baselines import reported, write_baseline
from tests.support.repository.repositories import deployment, write_files


NAMESAKE = "web"
PIPED_JOBS = ("pipes/staging", "pipes/prod", "")


class _Entry(Enum):
    NONE = auto()
    NEEDED = auto()
    POSSIBLE = auto()  # The mistake was fixed, but its own job has not written since.


@define
class _Workload:
    name: str
    is_wrong: bool
    entry: _Entry = _Entry.NONE

    @property
    def text(self):
        return deployment("512m" if self.is_wrong else "512Mi", self.name)

    def edit(self):
        self.is_wrong = not self.is_wrong
        if self.entry is _Entry.NEEDED:
            self.entry = _Entry.POSSIBLE

    def accept(self):
        self.entry = _Entry.NEEDED if self.is_wrong else _Entry.NONE

    def check(self, *, is_reported):
        if not self.is_wrong or self.entry is _Entry.NEEDED:
            assert not is_reported
        elif self.entry is _Entry.NONE:
            assert is_reported


class _Team:
    """Changes a repository with one workload in each file, and knows what it has accepted."""

    def __init__(self, random):
        self.random, self.numbers = random, count()
        self.piped = {job: _Workload(NAMESAKE, random.random() < 0.5) for job in PIPED_JOBS}
        self.files = {}
        for folder in ("a", "b", "c"):
            self.add(f"{folder}/web.yaml", NAMESAKE)
            self.add(f"{folder}/app.yaml", f"app-{folder}")

    @property
    def folders(self):
        return sorted({file.partition("/")[0] for file in self.files})

    def below(self, part):
        return [file for file in self.files if part in (".", file) or file.startswith(f"{part}/")]

    def add(self, file, name):
        self.files[file] = _Workload(name, self.random.random() < 0.6)
        write_files({file: self.files[file].text})

    def edit(self):
        file = self.random.choice(list(self.files))
        self.files[file].edit()
        write_files({file: self.files[file].text})

    def move_file(self):
        old = self.random.choice(list(self.files))
        self.move({old: f"{self.random.choice(self.folders)}/{next(self.numbers)}.yaml"})

    def rename_folder(self):
        old, new = self.random.choice(self.folders), f"folder-{next(self.numbers)}"
        self.move({file: new + file.removeprefix(old) for file in self.below(old)})
        shutil.rmtree(old)

    def move(self, names):
        for old, new in names.items():
            Path(old).unlink()
            self.files[new] = self.files.pop(old)
            write_files({new: self.files[new].text})
        # Nothing shows which of several objects with one name has moved.
        if any(self.files[file].name == NAMESAKE for file in names.values()):
            self.write(".")

    def write(self, part=None):
        part = part or self.random.choice([".", *self.folders, *self.folders, *self.files])
        write_baseline(part)
        for file in self.below(part):
            self.files[file].accept()

    def edit_piped(self):
        self.piped[self.random.choice(PIPED_JOBS)].edit()

    def write_piped(self):
        job = self.random.choice(PIPED_JOBS)
        write_baseline("-", f"--source-dir={job}", stdin=self.piped[job].text)
        self.piped[job].accept()

    def check(self):
        for part in (".", self.random.choice(self.folders), self.random.choice(list(self.files))):
            files = reported(part)
            for file in self.below(part):
                self.files[file].check(is_reported=file in files)
        # A pipe without a name can come from any file, so the entries of files accept it too.
        job = self.random.choice([job for job in PIPED_JOBS if job])
        files = reported("-", f"--source-dir={job}", stdin=self.piped[job].text)
        self.piped[job].check(is_reported=bool(files))


@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.usefixtures("work_tree")
def test_baseline_accepts_exactly_what_was_accepted(seed):
    if seed % 3 == 2:
        shutil.rmtree(".git")
    else:
        subprocess.run(["git", "init", "-q"], check=True)
    random = Random(seed)
    team = _Team(random)
    team.write()
    steps = [team.edit, team.write, team.move_file] * 2
    steps += [team.rename_folder, team.edit_piped, team.write_piped]

    for step in random.choices(steps, k=16):
        print(step.__name__, team.files)  # noqa: T201 - pytest shows it after a failure
        step()
        team.check()
