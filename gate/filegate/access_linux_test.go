//go:build integration

package filegate_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/gate/filegate"
)

const owner, colleague, staff = 61001, 61002, 61003

func (s *shop) check(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

// asUser calls fn on a thread that accesses files as another user, with the umask 077.
func asUser(uid int, groups []int, fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		err := errors.Join(unix.Unshare(unix.CLONE_FS), unix.Setgroups(groups), unix.Setfsgid(uid), unix.Setfsuid(uid))
		if err == nil {
			unix.Umask(0o077)
			err = fn()
		}
		done <- err
	}()
	return <-done
}

// sharedShop has a file without a gate, in a directory of owner and staff. It needs root.
func sharedShop(t *testing.T, dirMode, fileMode fs.FileMode) *shop {
	dir, err := os.MkdirTemp("", "filegate-")
	s := &shop{T: t, path: filepath.Join(dir, "ledger")}
	s.check(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s.check(os.WriteFile(s.path, nil, 0), os.Chown(s.path, owner, staff), os.Chmod(s.path, fileMode), os.Chown(dir, owner, staff), os.Chmod(dir, dirMode))
	return s
}

func (s *shop) replaceAs(n uint64, uid int, groups ...int) error {
	return asUser(uid, groups, func() (err error) {
		if s.gate, err = filegate.New(s.Context(), s.config()); err != nil {
			return err
		}
		if err := s.gate.Arm(s.Context(), token(n)); err != nil {
			return err
		}
		return s.gate.Replace(s.Context(), token(n), func(context.Context, io.Writer) error { return nil })
	})
}

func (s *shop) wantAccess(path string, uid, gid int, mode fs.FileMode) {
	s.Helper()
	info, err := os.Stat(path)
	s.check(err)
	stat := info.Sys().(*syscall.Stat_t)
	if got, want := fmt.Sprint(stat.Uid, stat.Gid, info.Mode()), fmt.Sprint(uid, gid, mode); got != want {
		s.Errorf("%s has %s, want %s", path, got, want)
	}
}

// The mode was set only after the content had been written.
func TestStagedContentIsAsPrivateAsTheFile(t *testing.T) {
	s := sharedShop(t, 0o755, 0o600)
	s.gate = s.another()
	seen := 0
	s.gate.SetReached(func(context.Context, string) {
		staged, _ := filepath.Glob(s.room() + "/data-*")
		for _, path := range staged {
			seen++
			if asUser(colleague, nil, func() error { _, err := os.ReadFile(path); return err }) == nil {
				t.Errorf("another user can read %s", path)
			}
		}
	})
	s.check(s.write(1, "secret"))
	if seen == 0 {
		t.Error("nothing was staged")
	}
	s.wantAccess(s.path, owner, staff, 0o600)
}

// The state directory belonged to its creator, and a failure to set the owner also lost the group.
func TestUsersOfTheDirectoryShareTheGate(t *testing.T) {
	s := sharedShop(t, 0o770, 0o660)
	s.check(s.replaceAs(1, 0), s.replaceAs(2, owner, staff), s.replaceAs(3, colleague, staff))
	s.wantAccess(s.path, colleague, staff, 0o660)

	s = sharedShop(t, 0o777|fs.ModeSticky, 0o644)
	s.check(s.replaceAs(1, 0), s.replaceAs(2, owner))
	s.wantAccess(s.room(), owner, staff, fs.ModeDir|0o700)
}

func TestAnotherGroupGainsNoRights(t *testing.T) {
	s := sharedShop(t, 0o755, 0o640)
	if err := s.replaceAs(1, owner); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Replace by a user outside the group: %v", err)
	}
	s.wantAccess(s.path, owner, staff, 0o640)
	s.check(asUser(owner, nil, func() error { return s.write(1, "new") }))
	s.wantAccess(s.path, owner, owner, 0o600)
}

func TestReplacementKeepsTheACL(t *testing.T) {
	s := sharedShop(t, 0o755, 0o600)
	// user::rw-, user:colleague:r--, group::---, mask::r--, other::---
	const acl = "\x02\x00\x00\x00\x01\x00\x06\x00\xff\xff\xff\xff\x02\x00\x04\x00\x4a\xee\x00\x00" +
		"\x04\x00\x00\x00\xff\xff\xff\xff\x10\x00\x04\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	read := func() error { _, err := os.ReadFile(s.path); return err }
	s.check(unix.Setxattr(s.path, "system.posix_acl_access", []byte(acl), 0), s.replaceAs(1, 0), asUser(colleague, nil, read))
	if asUser(staff, nil, read) == nil {
		t.Error("the owning group got the rights of the mask")
	}
}
