//go:build integration

package lab

// Patient has a lab wait for its workers as long as tests wait for the lab: the
// machine may be busy.
func Patient(c *Config) { c.hooks.patience = patience }
