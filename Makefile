# The front door for people and CI. Everything runs in .venv, which make builds from PYTHON.

PYTHON ?= $(shell python3.11 -c "" 2>/dev/null && echo python3.11 || echo python3)
PYTEST_ARGS ?= -n2
SECONDS ?= 60
SEED ?= 0

VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
PIP := $(BIN)/python -m pip --disable-pip-version-check -qq

# The same commit gives the same bytes.
export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)

.DEFAULT_GOAL := help
.PHONY: docs help demo test test-tools test-cluster test-guest conformance coverage fuzz mutants lint format bench
.PHONY: zipapp binary release clean

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

demo: $(STAMP) ## Run the examples, from validating a checkpoint onwards
	@PATH="$(CURDIR)/$(BIN):$$PATH" bash examples/demo.sh

test: lint ## Run the linters and all tests but those of the next three
	$(BIN)/python -m pytest -m "not tools and not guest and not cluster" $(PYTEST_ARGS)

test-tools: $(STAMP) ## Run the tests that need promtool and other programs of Debian's packages
	$(BIN)/python -m pytest -m tools $(PYTEST_ARGS)

test-cluster: $(STAMP) ## Run the tests against a real API server; needs micromamba
	$(BIN)/python -m pytest -m cluster

test-guest: $(STAMP) ## Run the tests on real kernels under QEMU
	$(BIN)/python -m pytest -m guest

conformance: $(STAMP) ## Compare memqos with the released kubelets; the first build takes an hour
	$(BIN)/python hack/generate_gate_table.py
	$(BIN)/python tests/conformance/compare.py
	$(BIN)/python -m tests.conformance.admission_cases

coverage: $(STAMP) ## Show which lines no test of `make test` runs
	$(BIN)/python -m pytest -m "not tools and not guest and not cluster" --cov $(PYTEST_ARGS)

fuzz: $(STAMP) ## Feed parsers and commands with damaged input for SECONDS=60, from SEED=0
	@$(PIP) install --only-binary atheris --group fuzz || echo "No wheel of atheris for this Python"
	$(BIN)/python tests/fuzz/run.py --seconds $(SECONDS) --seed $(SEED)
	$(BIN)/python tests/fuzz/run.py --deep --seconds $(SECONDS) --seed $(SEED)

mutants: $(STAMP) ## Change the code that decides, and show the changes that no test notices
	@$(PIP) install --group mutants
	$(BIN)/mutmut run
	@$(BIN)/mutmut results | sed '/not checked/d; s/:.*//' | xargs -rn1 $(BIN)/mutmut show

lint: $(STAMP) ## Check format, lint, types and import boundaries
	$(BIN)/ruff format --check
	$(BIN)/ruff check
	PYTHONHASHSEED=0 $(BIN)/mypy  # joins of types may depend on it
	$(BIN)/lint-imports
	$(BIN)/vermin -q --no-tips --eval-annotations --violations -t=3.9- memqos cli

format: $(STAMP) ## Format the code and apply the safe fixes
	$(BIN)/ruff format
	$(BIN)/ruff check --fix

docs: $(STAMP) ## Build the site and the man pages from docs/ into build/
	@$(PIP) install --group docs
	$(BIN)/python -m sphinx -W -q -b html docs build/docs
	$(BIN)/python -m sphinx -q -b man docs build/man
	@echo "Open build/docs/index.html, or read build/man"

bench: $(STAMP) ## Compare what people wait for with the least that any program has to do
	$(BIN)/python -m tests.benchmarks.commands
	$(BIN)/python -m tests.benchmarks.ranking

zipapp: $(BIN)/python ## Build dist/memqos.pyz, one file for any Python from 3.9 on
	$(BIN)/python -m hack.release.zipapp dist/memqos.pyz

binary: $(STAMP) ## Build dist/memqos, one program that needs no Python; as root on a Debian
	PYTHON=$(abspath $(BIN))/python hack/release/binary.sh dist/memqos

release: zipapp binary ## Build all files of a release into dist, as root on a Debian
	rm -f dist/*.whl dist/*.tar.gz
	$(BIN)/python -m hatchling build -d dist
	$(BIN)/python -m hack.release.image dist/memqos-image.tar
	cp examples/collect.sh dist
	$(BIN)/python -m hack.release.sbom >dist/memqos.cdx.json
	cd dist && sha256sum memqos* collect.sh >SHA256SUMS

clean: ## Remove .venv, caches and build output
	rm -rf $(VENV) .cache build dist .coverage .coverage.* htmlcov
	rm -rf .hypothesis .import_linter_cache .mypy_cache .pytest_cache .ruff_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

$(BIN)/python:
	@$(PYTHON) -c "import sys; sys.exit(sys.version_info < (3, 11))" || \
		{ echo "memqos needs Python 3.11 or newer: make PYTHON=/path/to/python3.11"; exit 1; }
	@echo "Making $(VENV) with $$($(PYTHON) --version)"
	@$(PYTHON) -m venv $(VENV)

$(STAMP): pyproject.toml | $(BIN)/python
	@$(BIN)/python -c "import sys; sys.exit(sys.version_info < (3, 11))" || \
		{ echo "$(VENV) has an older Python than 3.11: make clean"; exit 1; }
	@echo "Installing memqos and its tools into $(VENV)"
	@$(PIP) install --upgrade "pip>=25.1"  # the first with --group
	@$(PIP) install -e . --group dev
	@touch $@
