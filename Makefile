# Each target installs what it needs. `make help` lists the targets.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin

# Tests start Python hundreds of times. Without cached bytecode, each start compiles Tidings again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' Makefile)

run: install  ## Run a broker on 127.0.0.1:9092, with its data in ./tidings-data.
	$(BIN)/tidings serve $(OPTIONS)

help:  ## List the targets.
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 16

# This takes half a minute. OPTIONS override these defaults: make challenge OPTIONS="--design gossip".
CHALLENGE := --node-count 5 --concurrency 2n --rate 100 --time-limit 20 --latency 10 \
  --nemesis partition --nemesis-interval 5

challenge: install  ## Run the kafka workload on real node processes.
	$(BIN)/tidings challenge $(CHALLENGE) $(OPTIONS)

chaos: setup  ## Kill a broker repeatedly under real clients (a few minutes).
	$(BIN)/python -m tests.programs.chaos.run $(OPTIONS)

MINUTES := 60

chaos-cluster: setup  ## Inject faults into three brokers and their stores under real clients (an hour).
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.chaos.cluster_run --minutes $(MINUTES) $(OPTIONS)

generated: setup  ## Regenerate the reference pages and the command-line help.
	$(BIN)/python -m docs.generators

docs: generated  ## Build the documentation site. A broken link is an error.
	$(BIN)/python -m pip install --quiet --require-hashes --requirement requirements/docs.lock
	$(BIN)/sphinx-build -q --fail-on-warning --keep-going -c docs/site . build/site
	@echo "Open build/site/index.html"

FUZZ_INPUTS := 200000

fuzz: setup  ## Fuzz the broker's connection and its record batch parser.
	$(BIN)/python -m pip install --quiet "atheris>=2.3"
	$(BIN)/python -m tests.programs.fuzz.connection -runs=$(FUZZ_INPUTS)
	$(BIN)/python -m tests.programs.fuzz.batches -runs=$(FUZZ_INPUTS)
	$(BIN)/python -m tests.programs.fuzz.produce -runs=$(FUZZ_INPUTS)

sanitizers: setup  ## Run the property tests of the C modules under ASan and UBSan (needs GCC on Linux).
	$(BIN)/python -m tests.programs.sanitizers $(TESTS)

matrix: setup  ## Run every correct Maelstrom design under every latency and fault (half an hour).
	$(BIN)/python benchmarks/matrix.py $(OPTIONS)

bench: setup  ## Benchmark the engine, checker, workbench, designs, simulator and broker.
	$(BIN)/python benchmarks/engine.py
	$(BIN)/python benchmarks/checker.py
	$(BIN)/python benchmarks/workbench.py
	$(BIN)/python benchmarks/designs.py
	$(BIN)/python benchmarks/simulator.py
	$(BIN)/python benchmarks/broker $(OPTIONS)

bench-broker: setup  ## Compare the broker with Apache Kafka, kfake and Tansu; OPTIONS=--quick takes minutes.
	$(BIN)/python benchmarks/broker $(OPTIONS)

RELEASED := b0504b2f

regressions: setup  ## Fail if a request takes 3 % more instructions than in RELEASED (needs idle cores).
	tests/support/servers/install_from_debian valgrind:valgrind
	$(BIN)/python benchmarks/broker --peers Tidings --commits $(RELEASED) --scenarios instructions \
	  --growth-max 3 $(if $(wildcard /dev/shm),--folder /dev/shm) $(OPTIONS)

bench-cluster: setup  ## Benchmark clusters on etcd and S3, and on PostgreSQL; OPTIONS=--quick takes minutes.
	tests/support/servers/install_from_debian
	$(BIN)/python benchmarks/cluster $(OPTIONS)

growth: setup  ## Measure growth over a million batches; OPTIONS="--batches 10000000" models months of use.
	$(BIN)/python benchmarks/growth.py --batches 1000000 $(OPTIONS)

scale: setup  ## Compare with Apache Kafka at ten times the usual size; OPTIONS=--quick is shorter.
	$(BIN)/python benchmarks/scale $(OPTIONS)

starts: setup  ## Start brokers on real stores, and cut the connection at each request in turn.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.starts

lakehouse: setup  ## Read a table with Spark and Trino after broker kills; OPTIONS="--records 200000 --kills 8" takes minutes.
	$(BIN)/python -m tests.programs.lakehouse.run $(OPTIONS)

cdc: setup  ## Compare what Debezium captures with its PostgreSQL tables, in queries and Iceberg tables.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.cdc.run $(OPTIONS)

scans: setup  ## Compare sql, export and consume with kafka-console-consumer on three Kafka brokers under faults.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.comparisons.scans $(OPTIONS)

migration: setup  ## Copy from Apache Kafka under load and faults, and go back with MirrorMaker.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.kafka_copy.run
	$(BIN)/python -m tests.programs.kafka_copy.secured
	$(BIN)/python -m tests.programs.comparisons.migration

clients: setup  ## Test all client releases, compare with Apache Kafka, and update docs/reference/clients.md.
	$(BIN)/python -m tests.programs.comparisons.rights
	$(BIN)/python -m tests.programs.comparisons.groups
	$(BIN)/python -m tests.programs.comparisons.configs
	$(BIN)/python -m tests.programs.comparisons.admin.run
	$(BIN)/python -m tests.programs.comparisons.trouble
	$(BIN)/python -m tests.programs.comparisons.transactions
	$(BIN)/python -m tests.programs.comparisons.timing
	$(BIN)/python -m tests.programs.comparisons.tools
	$(BIN)/python -m tests.programs.clients.run_matrix $(OPTIONS)

kafka-tests: setup  ## Run Apache Kafka's integration tests against Tidings; OPTIONS=--resume continues a run.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.kafka_suite.run $(OPTIONS)

software: setup  ## Test Kafka frameworks against Tidings, and update docs/reference/clients.md.
	$(BIN)/python -m tests.programs.clients.run_software

trouble: setup  ## Run `tidings trouble` on known bugs, and update docs/explanation/trouble-results.md.
	$(BIN)/python -m tests.programs.trouble.first_verdicts.run_first_verdicts $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.services.run_services $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.applications.run_collection $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.bugs.run_bugs $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.frameworks.run_frameworks $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.short_form.run_short_form $(OPTIONS)
	$(BIN)/python -m tests.programs.trouble.run_spring_example

DATABASES := $(CURDIR)/build/databases
FROM_CONDA := micromamba create --yes --quiet --channel conda-forge --prefix

isolation: setup  ## Test that trouble spares the user's database on MySQL 8.4 and PostgreSQL 18 (needs micromamba).
	test -d $(DATABASES)/mysql || $(FROM_CONDA) $(DATABASES)/mysql mysql-server=8.4 mysql-client=8.4
	test -d $(DATABASES)/postgres || $(FROM_CONDA) $(DATABASES)/postgres postgresql=18
	PATH="$(DATABASES)/mysql/bin:$(DATABASES)/postgres/bin:$$PATH" POSTGRES_BIN=$(DATABASES)/postgres/bin $(BIN)/pytest -q $(OPTIONS) \
	  tests/testing/trouble/test_isolation.py tests/testing/trouble/test_databases.py

recipes: setup  ## Run the recipes for Spring, Go, Node.js and CI; OPTIONS=node selects one.
	$(BIN)/python -m tests.programs.recipes $(OPTIONS)

SIM_DESIGNS := journal gossip offset-list naive
SIM_SEEDS := 2000
SIM_CLUSTER_SEEDS := 500
# Each run tries fresh seeds. To repeat one, set the first seed that it printed.
SIM_FROM := $(shell date +%s)0000

sim: setup  ## Simulate every correct design and clusters, with thousands of fresh seeds.
	for design in $(SIM_DESIGNS); do \
	  $(BIN)/tidings sim --design $$design --from $(SIM_FROM) --seeds $(SIM_SEEDS) || exit 1; \
	done
	for kind in cluster delivery zones liveness publishing upkeep groups transactions compaction restored failover resends mistakes clones; do \
	  $(BIN)/tidings sim --design $$kind --from $(SIM_FROM) --seeds $(SIM_CLUSTER_SEEDS) || exit 1; \
	done

restores: setup  ## Test the documented backups, restores, failover and upgrades on real stores.
	tests/support/servers/install_from_debian etcdctl:etcd-client
	$(BIN)/python -m tests.programs.restores $(OPTIONS)

sim-mutants: setup  ## Check that every planted bug is caught.
	$(BIN)/python benchmarks/planted_bugs.py $(OPTIONS)

batch-orders: setup  ## Model-check producer ordering after rejected batches (a few minutes).
	$(BIN)/python -m tests.programs.batch_orders $(OPTIONS)

PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check

install: $(if $(wildcard $(VENV)/.done),setup,$(VENV)/.installed)  ## Install Tidings with its extras, pytest and a Kafka client.

setup: $(VENV)/.done  ## Also install the development tools.

COMPILED := hatch_build.py $(shell find src -name '*.c')

RUN_LOCKS := requirements/tables.lock requirements/examples.lock

$(VENV)/.installed: $(RUN_LOCKS) pyproject.toml $(COMPILED)
	@echo "Installing Tidings into $(VENV): about 500 MB, once"
	$(call install_checkout,available $(RUN_LOCKS))

$(VENV)/.done: requirements/dev.lock pyproject.toml $(COMPILED)
	@echo "Installing Tidings and the development tools into $(VENV): about 870 MB, once"
	$(call install_checkout,all requirements/dev.lock)

# A broker may be running from the environment, so it is recreated only if the Python version changes.
VERSION := import sys; print(sys.version)

define install_checkout
@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and sys.version.split()[0] \
  + " is too old: Tidings needs Python 3.11 or newer. Name one: make PYTHON=python3.13 …")'
@$(BIN)/python -c 'import pip; $(VERSION)' 2>&1 | grep -qxF "$$($(PYTHON) -c '$(VERSION)')" \
  || rm -rf $(VENV)
@$(PYTHON) -m venv $(VENV)
@$(BIN)/python requirements/install.py $(1)
@$(PIP) --no-deps --no-build-isolation --editable .
@touch $@
endef

test: static unit  ## Run all checks, with real servers and clients.

quick: setup imports  ## Run the linter and all tests without a server; TESTS=tests/kafka selects one area.
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/pytest -q -n 2 --dist worksteal -m "not real" $(TESTS)

static: setup  ## Check style, types and import rules in parallel.
	@$(MAKE) --no-print-directory --jobs 5 types lint imports collection

lint: setup
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	@command -v npm >/dev/null || tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.biome check

TYPE_CHECKS := types-linux types-darwin types-win32
.PHONY: $(TYPE_CHECKS)

types: $(TYPE_CHECKS)  ## Check types for Linux, macOS and Windows.

$(TYPE_CHECKS): types-%: setup
	$(BIN)/mypy --platform $* --cache-dir .mypy_cache/$*

# Caches the rewritten test modules, which each worker would otherwise compile itself.
collection: setup
	@$(BIN)/pytest --collect-only >/dev/null || true # `unit` reports the errors.

imports: setup
	$(BIN)/lint-imports

unit: setup
	tests/support/servers/install_from_debian
	@$(MAKE) --no-print-directory --jobs 2 --keep-going real-tests other-tests

# More workers than cores, because tests with real servers and clients mostly wait.
WORKERS := 6
PYTEST := $(BIN)/pytest --dist worksteal --durations 20

# Query and table processes lower their own priority by 10, and would starve beside the other
# workers. From 15, they can fall only to 19.
real-tests: setup
	nice -n 15 $(PYTEST) -n $(WORKERS) -m real

# These only compute, and get the CPU time that the real tests leave. Their report is printed whole.
other-tests: setup
	@report=$$(nice -n 19 $(PYTEST) -n logical --maxprocesses $(WORKERS) -m "not real" 2>&1); status=$$?; \
	  printf '\n%s\n' "$$report"; exit $$status

format: setup
	$(BIN)/ruff check --fix-only .
	$(BIN)/ruff format .
	$(BIN)/python -m tests.programs.biome check --write

# Releases ------------------------------------------------------------------------------------------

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

lock:  ## Update requirements/*.lock (needs uv).
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet --group dev pyproject.toml --output-file requirements/dev.lock
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet $(EXTRAS:%=--extra %) --group build --constraint requirements/dev.lock pyproject.toml \
	  --output-file requirements/run.lock
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet $(EXTRAS:%=--extra %) --extra sql --extra tables --group build \
	  --constraint requirements/dev.lock pyproject.toml --output-file requirements/tables.lock
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet --group examples --constraint requirements/dev.lock --output-file requirements/examples.lock
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet --group docs --constraint requirements/dev.lock --output-file requirements/docs.lock
	uv pip compile --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header \
	  --quiet --group release --output-file requirements/release.lock

clean:
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache
