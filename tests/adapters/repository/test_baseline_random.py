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

    @property
    def has_changed(self):
        return self.entry is not (_Entry.NEEDED if self.is_wrong else _Entry.NONE)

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
        self.has_moved_namesake = False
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
        # If one namesake moves and one changes, nothing shows which of them is the accepted one.
        if self.has_moved_namesake and self.files[file].name == NAMESAKE:
            self.write(".")
        self.files[file].edit()
        write_files({file: self.files[file].text})

    def move_file(self):
        old = self.random.choice(list(self.files))
        number, folders = next(self.numbers), self.folders
        if self.files[old].name == NAMESAKE:  # A folder has only one object of a name.
            folders = [old.partition("/")[0], f"folder-{number}"]
        self.move({old: f"{self.random.choice(folders)}/{number}.yaml"})

    def rename_folder(self):
        old, new = self.random.choice(self.folders), f"folder-{next(self.numbers)}"
        self.move({file: new + file.removeprefix(old) for file in self.below(old)})
        shutil.rmtree(old)

    def move(self, names):
        # The same holds if the change comes first.
        if any(item.name == NAMESAKE and item.has_changed for item in self.files.values()):
            self.write(".")
        for old, new in names.items():
            Path(old).unlink()
            self.files[new] = self.files.pop(old)
            write_files({new: self.files[new].text})
        self.has_moved_namesake |= any(self.files[new].name == NAMESAKE for new in names.values())

    def write(self, part=None):
        part = part or self.random.choice([".", *self.folders, *self.folders, *self.files])
        write_baseline(part)
        if part == ".":
            self.has_moved_namesake = False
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
        job = self.random.choice(PIPED_JOBS)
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
