"""The rules about workloads that are invalid on any node. Their codes are public."""

from memqos.findings import Rule, Severity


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
    severity=Severity.WARNING,
    summary="A misspelled or misplaced field does not set the intended requests or limits.",
    cause="The API server drops unknown fields, or rejects them if validation is strict.",
    fix="Correct the field's name or indentation.",
    example="`resources: {limit: {memory: 1Gi}}`",
    correction="`resources: {limits: {memory: 1Gi}}`",
    source="https://kubernetes.io/docs/reference/using-api/api-concepts/#field-validation",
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
