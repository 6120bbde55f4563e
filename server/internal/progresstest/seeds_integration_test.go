//go:build integration

package progresstest

const defaultSeeds = 30
