"""Guess from its path whether a folder is deployed as an environment.

A preview can be an overlay of ``prod``. That makes ``prod`` a base, although it is deployed too.
"""

from __future__ import annotations

import re


# Matches "overlays/eu", "apps/web/prod" and "staging-eu", but not "clusters/prod/flux-system".
_ENVIRONMENT = re.compile(
    r"""
    (?:^|/)
    (?: (?:overlays|envs?|environments|clusters)/(?!bases?$)[^/]+
      | (?:[^/]*[-_.])? (?:prod|production|prd|live|staging|stage|stg|dev|development|qa|uat)
        (?:[-_.0-9][^/]*)?
    )$
    """,
    re.VERBOSE,
)


def seems_to_be_environment(directory: str) -> bool:
    """Return whether a folder is named like an environment, or is in a folder of those."""
    return _ENVIRONMENT.search(directory) is not None
