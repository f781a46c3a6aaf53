"""Whatever a team does, a new mistake fails, and an accepted one passes while its file stays."""

import shutil
import subprocess
from itertools import count
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from tests.support.repository.baselines import reported, write_baseline
from tests.support.repository.repositories import deployment, write_files


NAMESAKE = "web"
PIPED_JOBS = ("pipes/staging", "pipes/prod", "")


class _Workload(NamedTuple):
    name: str
    is_wrong: bool

    @property
    def text(self):
        return deployment("512m" if self.is_wrong else "512Mi", self.name)


class _Team:
    """Changes a repository with one workload in each file, and knows what it has accepted.

    A place is a file or a piped job.
    """

    def __init__(self, random):
        self.random, self.numbers = random, count()
        self.piped = {job: _Workload(NAMESAKE, random.random() < 0.5) for job in PIPED_JOBS}
        self.files = {}
        self.accepted = set()  # the places that were wrong when a job last wrote for them
        self.unchanged = set()  # those of them that have been wrong ever since
        for folder in ("a", "b", "c", "d"):
            self.put(f"{folder}/web.yaml", _Workload(NAMESAKE, random.random() < 0.5))
            self.put(f"{folder}/app.yaml", _Workload(f"app-{folder}", random.random() < 0.5))

    @property
    def folders(self):
        return sorted({file.partition("/")[0] for file in self.files})

    def below(self, part):
        return [file for file in self.files if part in (".", file) or file.startswith(f"{part}/")]

    def put(self, file, workload):
        self.files[file] = workload
        write_files({file: workload.text})

    def remove(self, file):
        Path(file).unlink()
        return self.files.pop(file)

    def edit(self):
        file = self.random.choice(list(self.files))
        name, was_wrong = self.files[file]
        self.put(file, _Workload(name, not was_wrong))
        self.unchanged.discard(file)

    def move_file(self):
        old = self.random.choice(list(self.files))
        number, folders = next(self.numbers), self.folders
        if self.files[old].name == NAMESAKE:  # A folder has only one object of a name.
            folders = [old.partition("/")[0], f"folder-{number}"]
        self.put(f"{self.random.choice(folders)}/{number}.yaml", self.remove(old))

    def rename_folder(self):
        old, new = self.random.choice(self.folders), f"folder-{next(self.numbers)}"
        for file in self.below(old):
            self.put(new + file.removeprefix(old), self.remove(file))
        shutil.rmtree(old)

    def delete_folder(self):
        if len(self.folders) > 1:
            folder = self.random.choice(self.folders)
            for file in self.below(folder):
                self.remove(file)
            shutil.rmtree(folder)

    def write(self, part=None):
        part = part or self.random.choice([".", *self.folders, *self.folders, *self.files])
        write_baseline(part)
        for file in self.below(part):
            self.accept(file, self.files[file])

    def edit_piped(self):
        job = self.random.choice(PIPED_JOBS)
        self.piped[job] = _Workload(NAMESAKE, not self.piped[job].is_wrong)
        self.unchanged.discard(job)

    def write_piped(self):
        job = self.random.choice(PIPED_JOBS)
        write_baseline("-", f"--source-dir={job}", stdin=self.piped[job].text)
        self.accept(job, self.piped[job])

    def accept(self, place, workload):
        if workload.is_wrong:
            self.accepted.add(place)
            self.unchanged.add(place)
        else:
            self.accepted.discard(place)

    def check(self):
        for part in (".", self.random.choice(self.folders), self.random.choice(list(self.files))):
            files = reported(part)
            for file in self.below(part):
                self.check_place(file, self.files[file], is_reported=file in files)
        job = self.random.choice(PIPED_JOBS)
        files = reported("-", f"--source-dir={job}", stdin=self.piped[job].text)
        self.check_place(job, self.piped[job], is_reported=bool(files))

    def check_place(self, place, workload, *, is_reported):
        """Allow either result for a mistake that came back, whose entry another job can remove."""
        if not workload.is_wrong or place in self.unchanged:
            assert not is_reported, place
        elif place not in self.accepted:
            assert is_reported, place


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
    steps = [team.edit] * 4 + [team.move_file, team.rename_folder, team.delete_folder]
    steps += [team.write, team.edit_piped, team.write_piped]

    for step in random.choices(steps, k=16):
        print(step.__name__, team.files)  # noqa: T201 - pytest shows it after a failure
        step()
        team.check()
