package filegate

import (
	"io"
	"io/fs"
	"os"
	"strconv"
	"syscall"
)

const aclAttribute = "system.posix_acl_access"

// copyAccess gives f the owner, group, ACL and mode of the file at path, which like describes.
// Only root can set the owner, and only a member the group. Under another group, f grants
// that group no more than everyone else has. groupLost reports that this took rights away.
func copyAccess(f *os.File, path string, like fs.FileInfo) (groupLost bool, err error) {
	own, err := f.Stat()
	if err != nil {
		return false, err
	}
	mode := like.Mode().Perm()
	if !copyOwner(f, own, like) {
		mode &= 0o707 | mode<<3
	}
	groupLost = mode != like.Mode().Perm()
	if !groupLost {
		if err := copyACL(f, path); err != nil {
			return false, err
		}
	}
	return groupLost, f.Chmod(mode | own.Mode()&fs.ModeSetgid)
}

// copyOwner sets the owner and the group as far as allowed, and reports whether f has the group.
func copyOwner(f *os.File, own, like fs.FileInfo) bool {
	have, want := own.Sys().(*syscall.Stat_t), like.Sys().(*syscall.Stat_t)
	if have.Uid != want.Uid && f.Chown(int(want.Uid), int(want.Gid)) == nil {
		return true
	}
	return have.Gid == want.Gid || f.Chown(-1, int(want.Gid)) == nil
}

// copyACL is needed because the group bits of a file with an ACL are its mask. Alone, they
// would give the owning group the rights of the named users.
func copyACL(f *os.File, path string) error {
	own := "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) // another user could redirect f's name
	size, err := syscall.Getxattr(path, aclAttribute, nil)
	if err != nil {
		_ = syscall.Removexattr(own, aclAttribute) // f may have inherited one
		return nil
	}
	acl := make([]byte, size)
	if size, err = syscall.Getxattr(path, aclAttribute, acl); err != nil {
		return os.NewSyscallError("read ACL", err)
	}
	return os.NewSyscallError("set ACL", syscall.Setxattr(own, aclAttribute, acl[:size], 0))
}

// shareStateDirectory opens a new state directory to those who can replace the guarded file.
func (g *Gate) shareStateDirectory(parent *os.Root, state *os.File) error {
	// Another user of the parent may have put something else under the new name.
	if _, err := state.ReadDir(1); err != io.EOF {
		return fs.ErrExist
	}
	dir, err := parent.Stat(".")
	if err != nil {
		return err
	}
	own, err := state.Stat()
	if err != nil {
		return err
	}
	if dir.Mode()&fs.ModeSticky == 0 {
		_, err = copyAccess(state, g.dir, dir)
	} else if file, missing := parent.Lstat(g.base); missing == nil {
		copyOwner(state, own, file) // as in /tmp, where only its owner can replace a file
	}
	return err
}
