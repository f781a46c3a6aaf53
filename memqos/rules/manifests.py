"""The rules about manifests that do not depend on a node. Their codes are public."""

from memqos.rules import Rule, Severity


INVALID_WORKLOAD = Rule(
    code="invalid-workload",
    severity=Severity.ERROR,
    summary="The API server rejects a workload or its pods.",
    cause="A field is invalid, a request is above its limit, or the resources violate a "
    "LimitRange.",
    fix="Correct the manifest.",
    example="`limits: {memory: 1GB}`",
    correction="`limits: {memory: 1Gi}`",
    source="https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/",
)
UNKNOWN_RESOURCES_FIELD = Rule(
    code="unknown-resources-field",
    severity=Severity.ERROR,
    summary="A misspelled or misplaced field does not set the intended requests or limits.",
    cause="The API server drops unknown fields, or rejects them if validation is strict. A near "
    "miss of `resources`, `requests` or `limits` is an error in a pod spec, including one that a "
    "chart renders. It is a warning in other Helm values, custom resources and running pods, and "
    "for a kubelet that is newer than the verified versions. So is any other unknown field below "
    "`resources`.",
    fix="Correct the field's name or indentation.",
    example="`resources: {limit: {memory: 1Gi}}`",
    correction="`resources: {limits: {memory: 1Gi}}`",
    source="https://kubernetes.io/docs/reference/using-api/api-concepts/#field-validation",
)
INVALID_EMBEDDED_YAML = Rule(
    code="invalid-embedded-yaml",
    severity=Severity.WARNING,
    summary="YAML in a string cannot be parsed, so its amounts were not checked.",
    cause="A string, such as the Helm values of an Argo CD Application, has `memory` below "
    "`requests` or `limits`, and a syntax error. Templates and scripts are not reported.",
    fix="Correct the YAML in the string.",
    example='`values: "limits: {memory: 1Gi"`',
    correction='`values: "limits: {memory: 1Gi}"`',
    source="https://yaml.org/spec/1.1/",
)
INVALID_IGNORE = Rule(
    code="invalid-ignore",
    severity=Severity.WARNING,
    summary="A memqos/ignore annotation is invalid, so it ignores nothing.",
    cause="A line of the annotation has an unknown code, or no reason.",
    fix="Write each line as `CODE: REASON`.",
    example='`memqos/ignore: "min-equals-max"`',
    correction='`memqos/ignore: "min-equals-max: writes no files"`',
    source="https://kubernetes.io/docs/concepts/overview/working-with-objects/annotations/",
)
NOT_RENDERED = Rule(
    code="not-rendered",
    severity=Severity.WARNING,
    summary="A target was not rendered, so its pods were not checked.",
    cause="A chart or kustomization that memqos found in a directory needs a download or values, "
    "or its tool reports another error. A file that is a template has the same effect. Amounts "
    "are still checked in values files and plain YAML, but not in templates. The command exits 3 "
    "instead if you named the target or listed it in `charts`, if Helm or Kustomize is missing, "
    "if a manifest, patch, `values.yaml` or chart template cannot be parsed, or if the target "
    "leaves the repository or exceeds a limit.",
    fix="Run `helm dependency build`, list the chart's values files in `.memqos.yaml`, or pipe "
    "the rendered output to `memqos plan-cgroups -`.",
    example="A kustomization with `helmCharts`",
    correction="`kustomize build --enable-helm DIR | memqos plan-cgroups -`",
    source="memqos",
)
