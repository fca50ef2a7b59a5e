# The checks and benchmarks that take too long for `make test-all`. The Makefile includes this file.
# A new target needs a job in .github/workflows/checks.yml, a short run in
# tests/programs/test_long_checks.py, and a row in docs/testing.md.

# The last release, for upgrades, downgrades and `regressions`.
RELEASED := 104b679e

# The weekly workflow chooses its samples by this number, so that they take turns.
WEEK := $(shell echo $$(($$(date +%s) / 604800)))

## Simulation and fuzzing

# These targets run whole sweeps, of which `make test-all` runs samples.
sweeps sanitizers isolation platforms: export TIDINGS_TEST_SWEEPS := 1

sweeps: setup  ## Run the tests with all their seeds and combinations; TESTS=tests/engine selects one area.
	tests/support/servers/install_from_debian
	$(PYTEST) -n 6

SIM_DESIGNS := journal gossip offset-list naive
SIM_SEEDS := 2000
SIM_CLUSTER_SEEDS := 500
# Each run tries fresh seeds. To repeat one, set the first seed that it printed.
SIM_FROM := $(shell date +%s)0000

# All kinds together take over two hours, so the nightly workflow alternates between two halves.
SIM_HALF_0 := $(SIM_DESIGNS) cluster delivery zones publishing upkeep resends mistakes clones
SIM_HALF_1 := liveness slowness erasure groups transactions compaction restored failover
SIM_TONIGHT := $(SIM_HALF_$(shell echo $$(($$(date +%s) / 86400 % 2))))
SIM_KINDS := $(SIM_HALF_0) $(SIM_HALF_1)

sim: setup  ## Simulate the designs and clusters with thousands of fresh seeds, and model-check producer ordering.
	for design in $(filter $(SIM_DESIGNS),$(SIM_KINDS)); do \
	  $(BIN)/tidings sim --design $$design --from $(SIM_FROM) --seeds $(SIM_SEEDS) || exit 1; \
	done
	for kind in $(filter-out $(SIM_DESIGNS),$(SIM_KINDS)); do \
	  $(BIN)/tidings sim --design $$kind --from $(SIM_FROM) --seeds $(SIM_CLUSTER_SEEDS) || exit 1; \
	done
	$(BIN)/python -m tests.programs.batch_orders

sim-mutants: setup  ## Check that every planted bug is caught.
	$(BIN)/python -m tests.programs.planted_bugs $(OPTIONS)

matrix: setup  ## Run every correct Maelstrom design under every latency and fault (half an hour).
	$(BIN)/python -m tests.programs.design_matrix $(OPTIONS)

FUZZ_INPUTS := 200000

fuzz: setup  ## Fuzz the broker's connection and its record batch parser.
	$(BIN)/python -m pip install --quiet "atheris>=2.3"
	$(BIN)/python -m tests.programs.fuzz.connection -runs=$(FUZZ_INPUTS)
	$(BIN)/python -m tests.programs.fuzz.batches -runs=$(FUZZ_INPUTS)
	$(BIN)/python -m tests.programs.fuzz.produce -runs=$(FUZZ_INPUTS)

sanitizers: setup  ## Run the property tests of the compiled modules under ASan and UBSan (needs GCC on Linux).
	$(BIN)/python -m tests.programs.sanitizers $(TESTS)

## Faults on real stores

# Each run gets a fresh seed. To repeat its plan, set the seed of the command that make printed.
SEED := $(shell date +%s)

chaos: setup  ## Kill a broker repeatedly under real clients (a few minutes).
	$(BIN)/python -m tests.programs.chaos.run --seed $(SEED) $(OPTIONS)

MINUTES := 60
# The weekly run leaves out the incidents that docs/reference/cluster.md lists as missing their goal.
MET_INCIDENTS := ^(?!.*(host disappears|is paused|slow by 1.5 s))

chaos-cluster: setup  ## Inject faults into three brokers and their stores under real clients (an hour).
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.chaos.cluster_run --seed $(SEED) --minutes $(MINUTES) $(OPTIONS)

restores: setup  ## Test the documented backups, restores, failover and upgrades on real stores, and starts that are cut off.
	tests/support/servers/install_from_debian etcdctl:etcd-client
	$(BIN)/python -m tests.programs.restores $(OPTIONS)
	$(BIN)/python -m tests.programs.starts

lakehouse: setup  ## Read a table with Spark and Trino after broker kills; OPTIONS="--records 200000 --kills 8" takes minutes.
	$(BIN)/python -m tests.programs.lakehouse.run --seed $(SEED) $(OPTIONS)

## Compatibility

clients: setup  ## Test all client releases and frameworks, compare with Apache Kafka, and update docs/reference/clients.md.
	$(BIN)/python -m tests.programs.comparisons.rights
	$(BIN)/python -m tests.programs.comparisons.groups
	$(BIN)/python -m tests.programs.comparisons.share_groups
	$(BIN)/python -m tests.programs.comparisons.configs
	$(BIN)/python -m tests.programs.comparisons.admin.run
	$(BIN)/python -m tests.programs.comparisons.trouble
	$(BIN)/python -m tests.programs.comparisons.transactions
	$(BIN)/python -m tests.programs.comparisons.timing
	$(BIN)/python -m tests.programs.comparisons.tools
	$(BIN)/python -m tests.programs.clients.run_matrix $(OPTIONS)
	$(BIN)/python -m tests.programs.clients.run_software

kafka-tests: setup  ## Run Apache Kafka's integration tests against Tidings; OPTIONS=--resume continues a run.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.kafka_suite.run $(OPTIONS)

recipes: setup  ## Run the recipes for Spring, Go, Node.js and CI; OPTIONS=node selects one.
	$(BIN)/python -m tests.programs.recipes $(OPTIONS)

migration: setup  ## Copy from Apache Kafka under load and faults, and go back with MirrorMaker.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.kafka_copy.run
	$(BIN)/python -m tests.programs.kafka_copy.secured
	$(BIN)/python -m tests.programs.kafka_copy.failovers
	$(BIN)/python -m tests.programs.kafka_copy.gaps
	$(BIN)/python -m tests.programs.comparisons.migration

queries: setup  ## Compare queries and exports with Kafka's consumer under faults, and with the tables that Debezium captures.
	tests/support/servers/install_from_debian
	$(BIN)/python -m tests.programs.comparisons.scans
	$(BIN)/python -m tests.programs.cdc.run $(OPTIONS)

platforms: setup  ## Test on Python for Windows under Wine, and for ARM64 under qemu (needs root on Debian, and micromamba).
	tests/support/servers/install_from_debian
	$(BIN)/pytest -q $(OPTIONS) tests/platforms

## Trouble

trouble: setup  ## Run `tidings trouble` on known bugs (many hours); OPTIONS='--part 1/6' runs a sample.
	$(BIN)/python -m tests.programs.trouble.run $(OPTIONS)

DATABASES := $(CURDIR)/build/databases
FROM_CONDA := micromamba create --yes --quiet --channel conda-forge --prefix

isolation: setup  ## Test that trouble spares the user's database on MySQL 8.4 and PostgreSQL 18 (needs micromamba).
	test -d $(DATABASES)/mysql || $(FROM_CONDA) $(DATABASES)/mysql mysql-server=8.4 mysql-client=8.4
	test -d $(DATABASES)/postgres || $(FROM_CONDA) $(DATABASES)/postgres postgresql=18
	PATH="$(DATABASES)/mysql/bin:$(DATABASES)/postgres/bin:$$PATH" POSTGRES_BIN=$(DATABASES)/postgres/bin $(BIN)/pytest -q $(OPTIONS) \
	  tests/trouble/databases/test_isolation.py tests/trouble/databases/test_databases.py \
	  tests/trouble/sql tests/trouble/relays/test_deadlocks.py

## Benchmarks

# These are the manual's commands, except `deletion.py full`. A test compares the two lists.
bench: setup  ## Run every benchmark that the manual cites (three hours; needs idle cores).
	tests/support/servers/install_from_debian
	$(BIN)/python benchmarks/broker --perf-tools write-6 "write-100*" "read-*" keyed
	$(BIN)/python benchmarks/broker --peers Tidings PostgreSQL Kafka --perf-tools "queue-*"
	$(BIN)/python benchmarks/broker --peers Tidings "Kafka, flush" Kafka
	$(BIN)/python benchmarks/broker --peers "Tidings --memory" Kafka kfake --scenarios typical-test typical-test-java
	$(BIN)/python benchmarks/broker --secured tls --peers Tidings "Kafka, flush" Kafka --scenarios produce-large one-by-one connections-50
	$(BIN)/python benchmarks/broker/holds.py
	$(BIN)/python benchmarks/scale
	$(BIN)/python benchmarks/growth.py --batches 1000000 --kept-every 0
	$(BIN)/python benchmarks/churn.py
	$(BIN)/python benchmarks/tables.py --rounds 3
	$(BIN)/python benchmarks/kafka_copy.py
	$(BIN)/python benchmarks/kafka_copy.py --pause
	$(BIN)/python benchmarks/cluster --quick --rounds 3 --scenarios load apart distant failover history roles
	$(BIN)/python benchmarks/cluster --stores etcd --scenarios zones
	$(BIN)/python benchmarks/producer_waits.py
	$(BIN)/python benchmarks/postgres_cost.py
	$(BIN)/python -m benchmarks.backlogs --stores folder postgres s3
	$(BIN)/python -m benchmarks.replays
	$(BIN)/python -m benchmarks.replays --density 0.3 --blobs 420
	$(BIN)/python -m benchmarks.replays --memory --blobs 100
	$(BIN)/python benchmarks/deletion.py erase
	$(BIN)/python benchmarks/deletion.py erase --shared 0.1 --overdue
	$(BIN)/python benchmarks/deletion.py compact
	$(BIN)/python -m benchmarks.interfaces
	$(BIN)/python benchmarks/data.py
	$(BIN)/python benchmarks/data.py --schemas --rows 100000
	$(BIN)/python benchmarks/designs.py --rounds 1 --time-limit 10
	$(BIN)/python benchmarks/checker.py --sizes 1000,1000000 --shapes kafka
	$(BIN)/python -m benchmarks.trouble_speed

bench-cluster: setup  ## Benchmark clusters on etcd and S3, and on PostgreSQL; OPTIONS=--quick takes minutes.
	tests/support/servers/install_from_debian
	$(BIN)/python benchmarks/cluster $(OPTIONS)

regressions: setup  ## Fail if a request takes 3 % more instructions than in RELEASED (needs idle cores).
	tests/support/servers/install_from_debian valgrind:valgrind
	$(BIN)/python benchmarks/broker --peers Tidings --commits $(RELEASED) --scenarios instructions \
	  --growth-max 3 $(if $(wildcard /dev/shm),--folder /dev/shm) $(OPTIONS)

scale: setup  ## Compare with Apache Kafka at ten times the usual size; OPTIONS=--quick is shorter.
	$(BIN)/python benchmarks/scale $(OPTIONS)
