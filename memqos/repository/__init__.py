"""Check a repository: the way from a folder to a finding. Everything here is pure.

1. `search` says what each file that was found is for.
2. `choose` picks the next `targets`: deployed folders, the `requests` for releases, and whatever
   nothing deploys.
3. `outcomes` reads what Helm or Kustomize has printed for each, and `state` lists it as a step. It
   can have more deployers, so steps 2 and 3 repeat.
4. `review` looks for what rendering does not show, and joins all manifests into one `Scan`.
5. `report` turns the `problems` into findings. `memqos.memory_qos.plan` then checks the pods.

After that check, `locations` points each finding to the line that the user must edit.
`releases`, `charts`, `kustomizations`, `downloads` and `files` model what those steps read.
`memqos.adapters.repository.scan` joins the steps, and does their I/O.
"""
