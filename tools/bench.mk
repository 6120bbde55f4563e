# Benchmarks.

bench: bench-programs ## compare with etcd, ZooKeeper and Redis, then measure scale and gates (BENCHFLAGS=-help)
	@tools/dev/require 'make bench' redis-server=redis-server java=default-jre-headless /usr/share/java/zookeeper.jar=libzookeeper-java
	bin/bench $(BENCHFLAGS)
	@$(if $(BENCHFLAGS),,$(MAKE) --no-print-directory -j1 bench-scale bench-gates SCALEFLAGS=-short)

# The commit that bench-scale compares with. Leave it empty to skip the comparison.
BASELINE ?= $(shell test/compat/release last)

bench-scale: build $(BASELINE:%=bin/baseline-%) ## measure memory, snapshots and restarts with 1,000,000 locks (SCALEFLAGS=-short takes 2 minutes)
	$(GO) run ./bench/scale -holdfast $(BIN) $(BASELINE:%=-baseline bin/baseline-%) -out bin/bench-results $(SCALEFLAGS)

bin/baseline-%:
	src=$$(mktemp -d) && trap 'rm -rf "$$src"' EXIT && test/compat/release unpack $* "$$src" && $(GO) build -C "$$src" -o '$(CURDIR)/$@' ./cmd/holdfast

# These groups save no results, because they are not rows of the table that make bench writes.
BENCH_GROUP = bin/bench -holdfast $(BIN) -out '' -workloads

.PHONY: bench-alerts bench-runner
bench-overload: bench-runner ## measure holders under read floods, and expiry with 10,000 connections and a paused leader
	$(BENCH_GROUP) overload

.PHONY: bench-fleet
bench-fleet: bench-programs ## measure changes of leader with 3,300 clients, beside etcd (15 minutes; FLEETFLAGS=-help)
	@$(if $(findstring python,$(FLEETFLAGS)),tools/dev/require-venv)
	@$(if $(findstring node,$(FLEETFLAGS)),$(NODE_CLIENT_DEPS) && npm --prefix clients/node run --silent build -- --no-types)
	@$(if $(findstring java,$(FLEETFLAGS)),tools/dev/require-java && $(MAVEN) -Pbench -Dmaven.test.skip=true --projects bench --also-make package)
	$(GO) build -o bin/fleet-worker ./bench/fleet/goworker
	$(GO) run ./bench/fleet $(FLEETFLAGS)

bench-output: bench-runner ## measure run --output of 1 GB against a synced redirect
	$(BENCH_GROUP) output

bench-shards: bench-runner ## measure how fast shards move after a join or a crash, and a restart of 100 workers
	$(BENCH_GROUP) shards

bench-alerts: bench-runner ## measure scrapes beside 500,000 once-for locks, and check job alerts through changes of leader
	@tools/dev/require 'make bench-alerts' prometheus=prometheus
	$(BENCH_GROUP) alerts

.PHONY: bench-relay test-fence
bench-relay: bench-runner ## measure psql with and without run --fence (6 minutes; RELAYFLAGS=-help)
	@tools/dev/require 'make bench-relay' initdb=postgresql
	$(BENCH_GROUP) relay $(RELAYFLAGS)

test-fence: deps ## test run --fence with eight programs on Debian's PostgreSQL and on 18, and in 1,000 takeovers on each database
	GOBIN='$(CURDIR)/bin' $(GO) install -tags postgres github.com/golang-migrate/migrate/v4/cmd/migrate@v4.19.1
	@tools/dev/require-conda --prefix postgresql18 initdb=postgresql=18
	$(INTEGRATION) -count 1 ./cmd/internal/commandtest -migrate '$(CURDIR)/bin/migrate'
	PATH="$(CURDIR)/bin/postgresql18/bin:$$PATH" $(INTEGRATION) -count 1 ./cmd/internal/commandtest -migrate '$(CURDIR)/bin/migrate'
	$(INTEGRATION) -count 1 -timeout 1h -run '^TestMySQLRacingTakeovers$$' ./cmd/internal/commandtest -mysql-takeovers 1000
	$(INTEGRATION) -count 1 -parallel 8 -run '^TestSuccessorsFenceACommand$$' ./test/compat -command-takeovers 126

bench-gates: ## measure writes with and without each gate (30 seconds)
	@tools/dev/require 'make bench-gates' initdb=postgresql mariadbd=mariadb-server redis-server=redis-server
	@$(REQUIRE_MYSQL)
	$(GO) run ./bench/gates

bench-clients: bench-programs ## compare each client's lock, and a whole fenced job, with its language's usual locks (9 minutes; CLIENTFLAGS=-help)
	@$(REQUIRE_MYSQL)
	@tools/dev/require 'make bench-clients' git=git initdb=postgresql redis-server=redis-server /usr/share/java/zookeeper.jar=libzookeeper-java
	@tools/dev/require-java
	@tools/dev/require-venv
	@$(NODE_CLIENT_DEPS) && tools/dev/web/install $(ETCD_CLIENTS) && tools/dev/web/install bench/clients
	npm --prefix clients/node run --silent build -- --no-types
	$(MAVEN) -Pbench -Dmaven.test.skip=true --projects bench --also-make package
	$(GO) build -o bin/gojob ./bench/clients/gojob
	$(GO) run ./bench/clients $(CLIENTFLAGS)

.PHONY: bench-busy
bench-busy: ## count what a lock reads on a busy PostgreSQL engine, beside ShedLock (BUSYFLAGS=-help)
	@tools/dev/require 'make bench-busy' initdb=postgresql
	$(GO) run ./bench/busy $(BUSYFLAGS)

bench-spring: ## compare the Spring starter's CPU time with that of ShedLock's JDBC provider
	@tools/dev/require-venv
	$(INTEGRATION) -count 1 ./clients/java -mvn '-pl boot-app/boot4 -am test -Dtest=StarterBenchmark -Dsurefire.failIfNoSpecifiedTests=false'
	@grep '^CPU' clients/java/boot-app/boot4/target/surefire-reports/*StarterBenchmark-output.txt

.PHONY: bench-shedlock
bench-shedlock: ## compare Java's rate of locks on the PostgreSQL engine with that of ShedLock's JDBC provider
	@tools/dev/require 'make bench-shedlock' initdb=postgresql
	@tools/dev/require-java
	$(MAVEN) -Pbench -Dmaven.test.skip=true --projects bench --also-make package
	$(GO) build -o bin/shedlock ./bench/shedlock
	bin/shedlock

bench-gap: bench-programs ## measure failover time only: kill the leaders of Holdfast and etcd 20 times each
	bin/bench -workloads kill -rounds 20

bench-runner: build
	$(GO) build -o bin/bench ./bench

bench-programs: bench-runner
	$(GO) build -C tools/dev -o ../../bin/etcd go.etcd.io/etcd/server/v3
