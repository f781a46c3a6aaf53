"""The releases of Helmfile and Fleet are scope."""

from memqos.reporting.missing_inputs import MissingInput
from memqos.repository.report.other_tools import FLEET, HELMFILE, ReleaseFile, report_release_files


def test_each_tool_has_one_skipped_check_and_leaves_nothing_open():
    tools = {"a/helmfile.yaml": HELMFILE, "fleet.yaml": FLEET, "b/helmfile.yaml": HELMFILE}

    report = report_release_files(ReleaseFile(path, tools[path], 1, False) for path in tools)

    needs = [item.needs for item in report.skipped]
    assert needs == [MissingInput.HELMFILE_OUTPUT, MissingInput.FLEET_OUTPUT]
    assert report.status() == "OK"
