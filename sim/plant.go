//go:build planted

package sim

import "holdfast/internal/planted"

// Plant enables the named bug in all later runs; "" enables none.
func Plant(bug string) { planted.Plant(bug) }
