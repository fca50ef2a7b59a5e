# Each target installs what it needs. `make help` lists the targets.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin

# Tests start Python hundreds of times. Without cached bytecode, each start compiles Tidings again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' Makefile checks.mk)

## Getting started

run: install  ## Run a broker on 127.0.0.1:9092, with its data in ./tidings-data.
	$(BIN)/tidings serve $(OPTIONS)

help:  ## List the targets.
	@awk -F ':.*## ' '/^## / { print "\n" substr($$0, 4) ":" } \
	  /^[a-z-]+:.*## / { printf "  %-15s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# This takes half a minute. OPTIONS override these defaults: make challenge OPTIONS="--design gossip".
CHALLENGE := --node-count=5 --concurrency=2n --rate=100 --time-limit=20 --latency=10 \
  --nemesis=partition --nemesis-interval=5
OVERRIDDEN = $(foreach word,$(filter --%,$(OPTIONS)),$(firstword $(subst =, ,$(word)))=%)

challenge: install  ## Run the kafka workload on real node processes.
	$(BIN)/tidings challenge $(filter-out $(OVERRIDDEN),$(CHALLENGE)) $(OPTIONS)

install: $(if $(wildcard $(VENV)/.done),setup,$(VENV)/.installed)  ## Install Tidings with its extras, pytest and a Kafka client.

setup: $(VENV)/.done  ## Also install the development tools.

DECLARATIONS := $(shell find src -name '*.pxd')
COMPILED := hatch_build.py $(DECLARATIONS) $(DECLARATIONS:.pxd=.py) $(shell find src -name '*.c')

RUN_LOCKS := requirements/tables.lock requirements/examples.lock

$(VENV)/.installed: $(RUN_LOCKS) pyproject.toml $(COMPILED)
	@echo "Installing Tidings into $(VENV): about 500 MB, once"
	$(call install_checkout,available $(RUN_LOCKS))

$(VENV)/.done: requirements/dev.lock pyproject.toml $(COMPILED)
	@echo "Installing Tidings and the development tools into $(VENV): about 950 MB, once"
	$(call install_checkout,all requirements/dev.lock)

define install_checkout
@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14) and sys.version.split()[0] \
  + " is too old: Tidings needs Python 3.14 or newer. Name one: make PYTHON=python3.14 …")'
@$(PYTHON) requirements/install.py $(VENV) $(1)
@touch $@
endef

## Development

# The type checker needs one core for a minute, so the tests start beside it.
test: lint  ## Run the static checks and the tests that need only Python; TESTS=tests/kafka selects one area.
	@$(MAKE) --no-print-directory --jobs 2 --keep-going basic-tests imports types-linux

quick: test

test-all: test  ## Also run the slow tests, and those with real servers, browsers and other languages.
	@$(MAKE) --no-print-directory extended-tests

static: imports types-linux lint  ## Check style, import rules, and types for Linux.

lint: setup
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

imports: setup
	$(BIN)/lint-imports

TYPE_CHECKS := types-linux types-darwin types-win32
.PHONY: $(TYPE_CHECKS)

types: $(TYPE_CHECKS)  ## Check types for Linux, macOS and Windows.

$(TYPE_CHECKS): types-%: setup
	$(BIN)/mypy --platform $* --cache-dir .mypy_cache/$*

# Query and table processes lower their own priority by 10, and would starve beside the workers.
# From 15, they can fall only to 19.
PYTEST = nice -n 15 $(BIN)/pytest -q --dist worksteal --durations 10 $(TESTS)

# There are more workers than cores, because tests with real processes spend time waiting.
CORES = $(shell getconf _NPROCESSORS_ONLN)
WORKERS = $(shell echo $$(($(CORES) < 10 ? $(CORES) + 2 : 12)))

# Without this step, every worker of the first run would compile all modules. The tests report its errors.
$(VENV)/.compiled: $(VENV)/.done
	@$(BIN)/pytest --collect-only $(TESTS) > /dev/null 2>&1 || true
	@touch $@

basic-tests: $(VENV)/.compiled
	$(PYTEST) -n $(WORKERS) -m "not extended"

extended-tests: WORKERS = 6
extended-tests: setup  ## Run only what test-all adds. As root on Debian, it installs the servers and clients.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.biome check
	$(PYTEST) -n $(WORKERS) -m extended

format: setup
	$(BIN)/ruff check --fix-only .
	$(BIN)/ruff format .
	$(BIN)/python -m tests.programs.biome check --write

generated: setup  ## Regenerate the reference pages, the command-line help and the types of messages.
	$(BIN)/python -m docs.generators

docs: generated  ## Build the documentation site. A broken link is an error.
	$(BIN)/python -m pip install --quiet --require-hashes --requirement requirements/docs.lock
	$(BIN)/sphinx-build -q --fail-on-warning --keep-going -c docs/site . build/site
	@echo "Open build/site/index.html"

## Releases

NEWEST_PYTHON ?= python3.15
RELEASE_TOOLS := build/release-tools
RELEASE_BIN := $(RELEASE_TOOLS)/$(if $(filter Windows_NT,$(OS)),Scripts,bin)

$(RELEASE_TOOLS)/.done: requirements/release.lock
	$(PYTHON) -m venv $(RELEASE_TOOLS)
	$(RELEASE_BIN)/python -m pip install --quiet --require-hashes --requirement $<
	@touch $@

dist: $(RELEASE_TOOLS)/.done  ## Build the sdist and the wheels into dist/, and test each outside the checkout.
	$(RELEASE_BIN)/python -m tests.programs.distribution.build_dist

versions: $(RELEASE_TOOLS)/.done  ## Test the lowest dependencies on PYTHON, and the newest on NEWEST_PYTHON.
	tests/support/servers/install_from_debian
	$(RELEASE_BIN)/python -m tests.programs.distribution.check_versions lowest $(PYTHON) $(TESTS)
	$(RELEASE_BIN)/python -m tests.programs.distribution.check_versions newest $(NEWEST_PYTHON) $(TESTS)

first-use: setup  ## Follow the README and the tutorial in a fresh clone, on NEWEST_PYTHON.
	FRESH_CLONE_PYTHON=$(NEWEST_PYTHON) $(BIN)/pytest -s tests/docs/test_tutorial.py

portable: $(RELEASE_TOOLS)/.done  ## Run the tests that also work on macOS and Windows.
	$(RELEASE_BIN)/python -m tests.programs.distribution.run_portable

lint-release: $(RELEASE_TOOLS)/.done  ## Lint the workflows and the Dockerfile (needs actionlint).
	actionlint
	$(RELEASE_BIN)/hadolint examples/Dockerfile

check-tag:  ## Check that TAG matches the version and the changelog.
	$(PYTHON) -m tests.programs.distribution.check_tag "$(TAG)"

IMAGE ?= tidings

image: setup  ## Build IMAGE, and test it with Compose and Testcontainers (needs Docker, or root on Debian).
	$(BIN)/python -m tests.programs.image.run $(IMAGE) $(OPTIONS)

kubernetes: setup  ## Roll out the example manifests under Java clients, on a private Kubernetes node (needs root on Debian).
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.kubernetes.run $(OPTIONS)

EXTRAS := etcd oauth postgres registry s3 # the extras in the image without tables

UV ?= $(BIN)/uv
LOCK = $(UV) pip compile --universal --python-version 3.14 $(OPTIONS) --generate-hashes --no-emit-index-url --no-header --quiet
LIKE_DEV := --constraint requirements/dev.lock

lock:  ## Update requirements/*.lock; OPTIONS=--upgrade takes the latest releases.
	@test -x $(UV) || $(MAKE) --no-print-directory setup
	$(LOCK) --group dev pyproject.toml --output-file requirements/dev.lock
	$(LOCK) $(EXTRAS:%=--extra %) --group build $(LIKE_DEV) pyproject.toml --output-file requirements/run.lock
	$(LOCK) $(EXTRAS:%=--extra %) --extra sql --extra tables --group build $(LIKE_DEV) pyproject.toml \
	  --output-file requirements/tables.lock
	$(LOCK) --group examples $(LIKE_DEV) --output-file requirements/examples.lock
	$(LOCK) --group docs $(LIKE_DEV) --output-file requirements/docs.lock
	$(LOCK) --group release --output-file requirements/release.lock
	$(LOCK) --group installer --constraint requirements/release.lock --output-file requirements/installer.lock

clean:
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache

include checks.mk
