# Runs that are started by hand.

.PHONY: chaos-cluster chaos-clients
chaos: ## run chaos-cluster, then chaos-clients
	@$(MAKE) --no-print-directory -j1 chaos-cluster chaos-clients

chaos-cluster: build ## inject faults into 3- and 5-node clusters for CHAOSTIME (3m); some faults need root
	@tools/dev/require 'make chaos' ip=iproute2 nft=nftables strace=strace initdb=postgresql
	$(GO) build -o bin/chaos ./cmd/chaos
	@echo "== control run with gates off and paused clients: the checkers must find corruption"
	bin/chaos -no-gate -servers 3 -for 30s
	@echo "== gates on: the checkers must find no violation"
	bin/chaos -for $(CHAOSTIME)

chaos-clients: required-deps ## search all clients on the engine and on a server, with SEEDS (25) seeds from SEED (20 minutes)
	@$(INTEGRATION) -timeout 0 -count 1 -v -run '^TestSearch$$' ./clients/conformance -search.from $(or $(SEED),1) -search.seeds $(SEEDS) | grep --line-buffered -v '^=== '

.PHONY: soak-postgres
soak-postgres: venv ## take 100,000 order locks with each client on the PostgreSQL engine; PGSOAKFLAGS has the flags (40 minutes)
	@tools/dev/require 'make soak-postgres' initdb=postgresql pgbouncer=pgbouncer
	@$(NODE_CLIENT_DEPS)
	$(GO) run ./bench/soak $(PGSOAKFLAGS)

steady: build ## hold one lock for STEADYTIME (90m) under light load and faults, and check that no resource grows
	$(GO) run ./cmd/chaos/steady -holdfast $(BIN) -for $(STEADYTIME)
