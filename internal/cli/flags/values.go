// Package flags parses and validates flags, arguments and their environment variables.
package flags

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A value is a flag whose parser's errors say what is allowed.
type value[T any] struct {
	target   *T
	typeName string
	parse    func(string) (T, error)
}

func (v *value[T]) Type() string { return v.typeName }

func (v *value[T]) String() string {
	if any(*v.target) == time.Duration(0) {
		return "" // the help shows no default
	}
	return fmt.Sprint(*v.target)
}

func (v *value[T]) Set(s string) error {
	parsed, err := v.parse(s)
	if err == nil {
		*v.target = parsed
	}
	return err
}

// Duration returns a flag value that accepts min to max. A zero max means no limit.
func Duration(target *time.Duration, min, max time.Duration) pflag.Value {
	return &value[time.Duration]{target, "duration", func(s string) (time.Duration, error) {
		d, err := time.ParseDuration(s)
		switch {
		case err != nil:
			err = errors.New("want a number with its unit, such as 500ms, 15s or 1h30m")
		case max > 0 && (d < min || d > max):
			err = fmt.Errorf("want %v to %v", min, max)
		case d < min:
			err = fmt.Errorf("want at least %v", min)
		}
		return d, err
	}}
}

// Choice returns a flag value that accepts one of the allowed strings.
func Choice(target *string, allowed ...string) pflag.Value {
	return &value[string]{target, strings.Join(allowed, "|"), func(s string) (string, error) {
		if !slices.Contains(allowed, s) {
			return "", fmt.Errorf("want one of: %s", strings.Join(allowed, ", "))
		}
		return s, nil
	}}
}

// Int returns a flag value that accepts an integer from min to max.
func Int(target *int, min, max int) pflag.Value {
	return &value[int]{target, "int", func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < min || n > max {
			return 0, fmt.Errorf("want a whole number from %d to %d", min, max)
		}
		return n, nil
	}}
}

// ListenAddress returns a flag value that accepts a host:port to listen on.
func ListenAddress(target *string) pflag.Value {
	return &value[string]{target, "address", func(s string) (string, error) { return s, CheckAddress(s, true) }}
}

// AddBool adds a boolean flag.
func AddBool(fs *pflag.FlagSet, target *bool, name, usage string) {
	fs.VarPF(&value[bool]{target, "bool", func(s string) (bool, error) {
		b, err := strconv.ParseBool(s)
		if err != nil {
			return false, errors.New("want true or false")
		}
		return b, nil
	}}, name, "", usage).NoOptDefVal = "true"
}

// The values of --output.
const (
	FormatText = "text"
	FormatJSON = "json"
)

// AddOutput adds --output (-o) to cmd.
func AddOutput(cmd *cobra.Command) *string {
	format := FormatText
	cmd.Flags().VarP(Choice(&format, FormatText, FormatJSON), "output", "o", "what to print")
	return &format
}
