# What the tests need besides Go.

.PHONY: required-deps test-required
deps: required-deps ## check for the programs that test-all needs; as root on Debian, install them
	@tools/dev/require 'make test-all' dpkg-deb=dpkg ip=iproute2 mydumper=mydumper mkfs.xfs=xfsprogs $(PATRONI_NEEDS)
	@tools/dev/require-conda traefik=traefik docker-compose=docker-compose kube-apiserver=kubernetes-server kubectl=kubernetes-client
	@$(REQUIRE_MYSQL) mongod=mongodb=8
	@tools/dev/require-conda --prefix redis8 redis-server=redis-server=8
	@tools/dev/require-conda --prefix valkey valkey-server=valkey-server=9
	@tools/dev/require-trixie trixie patroni libzookeeper-java
	clients/recipetest/install
	tools/dev/web/install test/frameworktest/testdata

# The installers mostly wait for downloads, so they run side by side.
INSTALLERS := deps-debian deps-conda deps-python deps-node deps-java
.PHONY: $(INSTALLERS)

required-deps:
	@tools/dev/require 'make test-all' flock=util-linux
	@$(MAKE) --no-print-directory -j $(INSTALLERS)

deps-debian:
	@tools/dev/require 'make test-all' gcc=gcc git=git curl=curl jq=jq openssl=openssl 'chromium-headless-shell|chromium=chromium-headless-shell' initdb=postgresql mariadbd=mariadb-server redis-server=redis-server java=default-jre-headless /usr/share/java/zookeeper.jar=libzookeeper-java strace=strace nginx=nginx haproxy=haproxy pgbouncer=pgbouncer \
		prometheus=prometheus promtool=prometheus systemd-analyze=systemd etcdctl=etcd-client \
		ssh=openssh-client sshd=openssh-server gpg=gpg gpg-agent=gpg-agent

deps-conda:
	@tools/dev/require-conda helm=kubernetes-helm
	@tools/dev/require-postgres
	@$(REQUIRE_MYSQL)

deps-python: venv
	@# Hundreds of test programs import the client, and many may not write its bytecode.
	@'$(VENV)/python' -m compileall -q clients/python/src

deps-node:
	$(NODE_CLIENT_DEPS)
	tools/dev/web/install
	tools/dev/web/install $(ETCD_CLIENTS)
	tools/dev/web/install clients/node/test/runtimes
	clients/ormtest/node/install

deps-java:
	@tools/dev/require-java
	clients/java/build
