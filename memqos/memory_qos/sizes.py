"""Convert quantities to the sizes in bytes that the public functions take."""

from memqos.base import quantity
from memqos.base.arguments import require_type


def parse_quantity(text: str) -> int:
    """Convert a Kubernetes quantity, such as a pod's memory request, to bytes.

    Source: ``resource.ParseQuantity`` and ``Quantity.Value`` in k8s.io/apimachinery.

    Args:
        text: The quantity, such as ``"256Mi"``, ``"1.5G"`` or ``"1e9"``.

    Returns:
        The number of bytes, rounded away from zero, and limited to 2^63-1 in magnitude.

    Raises:
        InputError: The text is not a quantity.
        TypeError: The argument is not a string.

    >>> parse_quantity("256Mi")
    268435456
    """
    require_type(text, str, "text")
    return quantity.parse_exact_quantity(text).value
