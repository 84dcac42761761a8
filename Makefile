# make run     builds the server and its tools, and starts a member on 127.0.0.1:2379 with its data in ./default.etcd
# make cluster starts three members, see Scripts/cluster
# make quick   the tests for between two edits: three minutes on an existing build
# make test    all that CI does
# make soak    sanitizers, many seeds and Kubernetes, for MINUTES=60; SEED names the first seed
# make package packs the build for Debian, for other systems and as an OCI image, in dist/
# make release does that for amd64 and arm64, after testing the latter under qemu; on an amd64 machine
# make bench   measures ours beside the fastest genuine etcd and rewrites docs/performance.md: twelve minutes; FLAGS="--only PART"
# More flags for the member or the members, as in: make run FLAGS="--data-dir /tmp/data"
FLAGS ?=
MINUTES ?= 60

.PHONY: build run cluster package release quick test soak bench lint format clean

build:
	@Scripts/setup run
	@echo "building the release (the first time takes minutes) …"
	@Scripts/build-release --target EtcdPrograms

run: build
	@exec .build/release/etcd $(FLAGS)

cluster: build
	@Scripts/setup cluster
	@exec Scripts/cluster $(FLAGS)

package: build
	@Scripts/package

release: build
	@Scripts/setup release
	@Scripts/build-arm64
	@Scripts/test-arm64
	@Scripts/package --arm64

quick:
	@Scripts/quick

test:
	@Scripts/test

soak:
	@Scripts/soak --minutes $(MINUTES) $(if $(SEED),--first $(SEED))

bench: build
	@Scripts/setup bench
	Benchmarks/report --write $(FLAGS)

lint:
	@Scripts/lint

format:
	@Scripts/lint --fix

clean:
	rm -rf .build
