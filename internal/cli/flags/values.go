// Package flags parses and validates flags, arguments and their environment variables.
package flags

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Duration returns a flag value that accepts min to max. A zero max means no limit.
func Duration(d *time.Duration, min, max time.Duration) pflag.Value {
	return &durationValue{d, min, max}
}

type durationValue struct {
	d        *time.Duration
	min, max time.Duration // max 0: no limit
}

func (v *durationValue) String() string {
	if v.d == nil || *v.d == 0 {
		return ""
	}
	return v.d.String()
}

func (v *durationValue) Type() string { return "duration" }

func (v *durationValue) Set(s string) error {
	d, err := time.ParseDuration(s)
	if err != nil {
		return errors.New("want a number with its unit, such as 500ms, 15s or 1h30m")
	}
	if d < v.min || (v.max > 0 && d > v.max) {
		if v.max > 0 {
			return fmt.Errorf("want %v to %v", v.min, v.max)
		}
		return fmt.Errorf("want at least %v", v.min)
	}
	*v.d = d
	return nil
}

// Choice returns a flag value that accepts one of the allowed strings.
func Choice(s *string, allowed ...string) pflag.Value { return &choiceValue{s, allowed} }

type choiceValue struct {
	s       *string
	allowed []string
}

func (v *choiceValue) String() string {
	if v.s == nil {
		return ""
	}
	return *v.s
}

func (v *choiceValue) Type() string { return strings.Join(v.allowed, "|") }

func (v *choiceValue) Set(s string) error {
	for _, a := range v.allowed {
		if a == s {
			*v.s = s
			return nil
		}
	}
	return fmt.Errorf("want one of: %s", strings.Join(v.allowed, ", "))
}

// Int returns a flag value that accepts an integer from min to max.
func Int(n *int, min, max int) pflag.Value { return &intValue{n, min, max} }

type intValue struct {
	n        *int
	min, max int
}

func (v *intValue) String() string {
	if v.n == nil {
		return "0"
	}
	return strconv.Itoa(*v.n)
}

func (v *intValue) Type() string { return "int" }

func (v *intValue) Set(s string) error {
	n, err := strconv.Atoi(s)
	if err != nil || n < v.min || n > v.max {
		return fmt.Errorf("want a whole number from %d to %d", v.min, v.max)
	}
	*v.n = n
	return nil
}

// Formats of what a read command prints.
const (
	FormatText = "text"
	FormatJSON = "json"
)

// AddOutput adds -o to a command.
func AddOutput(cmd *cobra.Command) *string {
	format := FormatText
	cmd.Flags().VarP(Choice(&format, FormatText, FormatJSON), "output", "o", "what to print")
	return &format
}

// boolValue is a switch.
type boolValue struct{ b *bool }

// AddBool adds a switch that is off by default.
func AddBool(fs *pflag.FlagSet, b *bool, name, usage string) {
	fs.VarPF(&boolValue{b}, name, "", usage).NoOptDefVal = "true"
}

func (v *boolValue) String() string {
	if v.b == nil {
		return "false"
	}
	return strconv.FormatBool(*v.b)
}

func (v *boolValue) Type() string { return "bool" }

func (v *boolValue) Set(s string) error {
	b, err := strconv.ParseBool(s)
	if err != nil {
		return errors.New("want true or false")
	}
	*v.b = b
	return nil
}

// ListenAddress returns a flag value that accepts a host:port to listen on.
func ListenAddress(s *string) pflag.Value { return &addressValue{s} }

type addressValue struct{ s *string }

func (v *addressValue) String() string {
	if v.s == nil {
		return ""
	}
	return *v.s
}
func (v *addressValue) Type() string { return "address" }
func (v *addressValue) Set(s string) error {
	if err := CheckAddress(s, true); err != nil {
		return err
	}
	*v.s = s
	return nil
}
