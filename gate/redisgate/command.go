package redisgate

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Command is the name of a Redis command and its arguments, as go-redis takes
// them: {"SET", "total", 42}. Keys are strings or []byte. A [time.Duration] that gives an
// expiry, as in {"SET", "k", 1, "EX", time.Hour}, is converted to the command's unit.
type Command []any

// wholesale are the commands that take the gate's record with all else, or
// leave its database.
var wholesale = []string{"flushall", "flushdb", "swapdb", "select"}

// compile checks the commands, and says what the script is to do. A Redis Cluster
// wants to know the keys; while it moves them, that is what keeps a command from
// seeing half of them.
func (g *Gate) compile(ctx context.Context, commands []Command) (s step, err error) {
	for _, c := range commands {
		if len(c) == 0 || len(c) > MaxWords {
			return s, fmt.Errorf("%w: it has %d words: want 1–%d", ErrCommand, len(c), MaxWords)
		}
		name, ok := c[0].(string)
		if !ok {
			return s, fmt.Errorf("%w: its name is a %T: want a string", ErrCommand, c[0])
		}
		if slices.Contains(wholesale, strings.ToLower(name)) {
			return s, fmt.Errorf("%w: %s would remove the gate's record or leave its database", ErrCommand, name)
		}
		if c, err = convertExpiries(name, c); err != nil {
			return s, err
		}
		keys, err := g.keysOf(ctx, name, c)
		if err != nil {
			return s, err
		}
		for _, key := range keys {
			text, ok := key.(string)
			if bytes, is := key.([]byte); is {
				text, ok = string(bytes), true
			}
			if !ok {
				return s, fmt.Errorf("%w: a key of %s is a %T: want a string or []byte", ErrCommand, name, key)
			}
			if text == g.key || text == g.key+":done" {
				return s, fmt.Errorf("%w: %s names the gate's own key %q", ErrCommand, name, text)
			}
		}
		for i, word := range c {
			if err := sendable(word); err != nil {
				return s, fmt.Errorf("%w: word %d of %s: %w", ErrCommand, i+1, name, err)
			}
		}
		s.keys = append(s.keys, keys...)
		s.words = append(append(s.words, len(c)), c...)
	}
	return s, nil
}

// sendable returns an error if the client cannot send a word: it would say so when
// part of the step is under way.
func sendable(word any) error {
	switch w := word.(type) {
	case nil, []byte, time.Time, *time.Time, time.Duration, *time.Duration, net.IP:
		return nil
	case encoding.BinaryMarshaler:
		_, err := w.MarshalBinary()
		return err
	}
	t := reflect.TypeOf(word)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.PkgPath() == "" && (t.Kind() == reflect.String || t.Kind() <= reflect.Float64 && t.Kind() != reflect.Uintptr) {
		return nil
	}
	return fmt.Errorf("it is a %T: want a string, []byte, number, bool or time, or an encoding.BinaryMarshaler", word)
}

// keysOf returns the keys among a command's words.
func (g *Gate) keysOf(ctx context.Context, name string, c Command) (keys []any, err error) {
	info, err := g.about(ctx, strings.ToLower(name))
	if err != nil {
		return nil, err
	}
	if info.FirstKeyPos == 0 || slices.Contains(info.Flags, "movablekeys") { // only the server knows
		found, err := g.client.CommandGetKeys(ctx, c...).Result()
		if refused(err) && strings.Contains(err.Error(), "no key arguments") {
			return nil, nil
		}
		if refused(err) {
			return nil, fmt.Errorf("%w: %s: %w", ErrCommand, name, err)
		}
		for _, key := range found {
			keys = append(keys, key)
		}
		return keys, err
	}
	last := int(info.LastKeyPos)
	if last < 0 {
		last += len(c)
	}
	for i := int(info.FirstKeyPos); i <= last && i < len(c); i += max(int(info.StepCount), 1) {
		keys = append(keys, c[i])
	}
	return keys, nil
}

// about returns where a command has its keys. The server is asked once.
func (g *Gate) about(ctx context.Context, name string) (*redis.CommandInfo, error) {
	if known, ok := g.commands.Load(name); ok {
		return known.(*redis.CommandInfo), nil
	}
	question := redis.NewCommandsInfoCmd(ctx, "command", "info", name)
	_ = g.client.Process(ctx, question) // the command has the error
	all, err := question.Result()
	if err != nil && !errors.Is(err, redis.Nil) { // some clients say so of a command that there is not
		return nil, fmt.Errorf("cannot look up command %s: %w", name, err)
	}
	for spelling, info := range all {
		if info != nil && strings.EqualFold(spelling, name) { // modules choose the case of their commands
			g.commands.Store(name, info)
			return info, nil
		}
	}
	return nil, fmt.Errorf("%w: the server has no command %q", ErrCommand, name)
}
