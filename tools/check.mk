# The parts of make check.

# The linters and the simulator allocate a great deal, and run faster with a larger heap.
lint-go check-sources test-simulator: export GOGC = 400
lint-go check-sources test-simulator: export GOMEMLIMIT = 3GiB

CLIENT_SCRIPTS := $(addprefix clients/,java/build java/bench/worker java/conformance/adapter java/ormtest/runner ormtest/build-libraries ormtest/node/build ormtest/node/install recipetest/install)

.PHONY: lint-go lint-java lint-python check-sources
check: check-sources lint-java lint-python lint-go ## check formatting, lint, types, other platforms, imports, generated code and docs

lint-go:
	$(GO) build -C tools/dev -o ../../bin/lint ./lint
	@for m in $(filter-out $(CLIENTGO),$(MODULES)); do echo "== lint of $$m"; (cd $$m && '$(CURDIR)/bin/lint' -tags integration ./...) || exit 1; done
	bin/lint -tags planted,integration ./cmd/internal/cli/simcmd ./internal/sim/... ./cmd/holdfast
	$(GO) mod verify

check-sources:
	@tools/dev/require 'make check' jq=jq gcc=gcc git=git protoc=protobuf-compiler
	@tools/dev/require-venv
	@$(NODE_CLIENT_DEPS)
	@bad=$$(git ls-files '*.go' | xargs gofmt -l); [ -z "$$bad" ] || { echo "run make fmt; not formatted: $$bad"; exit 1; }
	@for m in $(MODULES); do (cd $$m && $(GO) mod tidy -diff) || exit 1; done
	tools/dev/web/install
	tools/dev/web/node_modules/.bin/tsc -p tools/dev/web
	tools/dev/web/install $(ETCD_CLIENTS)
	tools/dev/web/node_modules/.bin/tsc -p $(ETCD_CLIENTS)
	node tools/dev/web/sizes.js
	tools/dev/web/node_modules/.bin/eslint -c tools/dev/web/eslint.config.js .
	cd clients/node && npm run --silent typecheck && npm run --silent lint
	clients/node/node_modules/.bin/tsc -p clients/conformance/adapters
	$(INTEGRATION) -count 1 ./test/tidy
	$(INTEGRATION) -count 1 -run '^TestGeneratedTables$$' ./cmd/internal/cli
	cd tools/dev && $(INTEGRATION) -count 1 ./sourcecheck
	@tools/dev/require 'make check (scripts)' shellcheck=shellcheck
	shellcheck .ci/run tools/dev/api-docs deploy/helm/restart test/compat/{record,release} tools/release/dist tools/release/debian/* tools/release/packagetest/{run,guest,arm64} tools/release/testdata/hosts/* internal/testkit/mariatest/mysqld tools/dev/require-* $(CLIENT_SCRIPTS)
	shellcheck tools/release/kubetest/{check,cluster,disk,guest} tools/dev/addons/build
	tools/dev/generate --check

lint-java:
	@tools/dev/require-java
	$(MAVEN) -Pcheck,bench test-compile

# The runs of mypy that have the same settings share their analysis of the libraries.
lint-python:
	@tools/dev/require-venv
	@rm -rf bin/mypy-cache
	cd clients/python && '$(VENV)/mypy' --strict --cache-dir '$(CURDIR)/bin/mypy-cache' && '$(VENV)/flake8' && PYTHONPATH=src '$(VENV)/lint-imports' --no-cache
	MYPYPATH=clients/python/src '$(VENV)/mypy' --strict --config-file clients/python/pyproject.toml --cache-dir '$(CURDIR)/bin/mypy-cache' examples/python clients/conformance/adapters cmd/internal/commandtest/testdata clients/ormtest/python bench/clients test/compat/clients
	MYPYPATH=clients/python/src '$(VENV)/mypy' --strict --config-file clients/python/pyproject.toml --cache-dir '$(CURDIR)/bin/mypy-cache' bench/fleet bench/soak test/frameworktest/testdata/shop.py test/frameworktest/redislibs/testdata
	'$(VENV)/flake8' --max-line-length 88 clients/conformance clients/ormtest/python clients/recipetest/dynamodb.py bench/clients bench/fleet bench/soak examples/python test/compat/clients
	'$(VENV)/mypy' --strict --ignore-missing-imports --cache-dir /dev/null clients/recipetest/dynamodb.py
	'$(VENV)/flake8' --max-line-length 88 cmd/internal/commandtest test/frameworktest/testdata/shop.py test/frameworktest/redislibs/testdata
	'$(VENV)/mypy' --strict --cache-dir /dev/null $(ETCD_CLIENTS)/client.py
	'$(VENV)/flake8' --max-line-length 88 $(ETCD_CLIENTS)/client.py
