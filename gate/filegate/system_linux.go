package filegate

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

func supported() error { return nil }

// lockFile takes the flock of f's file for f, or fails at once with
// EWOULDBLOCK if another has it. It ends with f, whatever ends the process.
func lockFile(f *os.File) error { return flock(f, syscall.LOCK_EX|syscall.LOCK_NB) }

func unlockFile(f *os.File) error { return flock(f, syscall.LOCK_UN) }

func flock(f *os.File, how int) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		for {
			if failed = syscall.Flock(int(fd), how); failed != syscall.EINTR {
				return
			}
		}
	})
	if err != nil {
		return err
	}
	return failed
}

const nfsMagic = 0x6969

// weak names the file systems, by the number that statfs gives, on which a
// flock is known not to keep all others out, or not always.
var weak = map[uint32]string{
	0xff534d42: "CIFS",
	0xfe534d42: "SMB2",
	0x517b:     "SMB",
	0x564c:     "NCP",
	0x5346414f: "AFS",
	0x73757245: "Coda",
	0x01021997: "9P",
	0x65735546: "FUSE",
	0x00c36400: "Ceph",
	0x0bd00bd0: "Lustre",
	0x47504653: "GPFS",
	0x786f4256: "VirtualBox's shared folders",
	0xbacbacbc: "VMware's shared folders",
	0x4d44:     "FAT",
	0x2011bab0: "exFAT",
}

// strong are the file systems of one kernel on which flock, rename and sync are
// known to do what the gate needs.
var strong = []uint32{
	0xef53,     // ext2, ext3, ext4
	0x58465342, // XFS
	0x9123683e, // Btrfs
	0x2fc12fc1, // ZFS
	0xca451a4e, // bcachefs
	0xf2f52010, // F2FS
	0x3153464a, // JFS
	0x52654973, // ReiserFS
	0x3434,     // NILFS
	0x24051905, // UBIFS
	0x794c7630, // overlayfs: what containers see
	0x01021994, // tmpfs
	0x858458f6, // ramfs
}

// checkFileSystem refuses all others.
func checkFileSystem(dir string) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return err
	}
	return checkMagic(uint32(s.Type))
}

func checkMagic(magic uint32) error {
	if slices.Contains(strong, magic) {
		return nil
	}
	if magic == nfsMagic {
		return errNFS
	}
	if name, ok := weak[magic]; ok {
		err := cannot("the file is on %s (%#x), where flock may not exclude all writers: use a local disk", name, magic)
		return untrustedError{cause: err, condition: "if it does"}
	}
	err := cannot("unknown file system (%#x): use ext4, XFS, Btrfs or ZFS on a local disk", magic)
	return untrustedError{cause: err, condition: "if flock excludes all writers"}
}

// An untrustedError refuses a file system whose locks may not exclude all writers.
type untrustedError struct {
	cause     error  // ends with the remedy that needs no trust
	condition string // under which the locks may be trusted
}

// Error implements error.
func (e untrustedError) Error() string { return e.cause.Error() + ", or set TrustLocks " + e.condition }

// Unwrap returns the cause.
func (e untrustedError) Unwrap() error { return e.cause }

// TrustCondition lets the command name its own flag in place of TrustLocks.
func (e untrustedError) TrustCondition() string { return e.condition }

// checkMount refuses a file that was mounted by itself, as into a container: it
// cannot be replaced by a rename, and whoever sees it elsewhere sees another
// folder beside it, with other marks.
func checkMount(path string) error {
	list, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil // then a write will fail
	}
	return checkMounts(string(list), path)
}

func checkMounts(list, path string) error {
	for line := range strings.Lines(list) {
		// 36 35 98:0 /root /mnt\040point rw …: spaces and the like are octal
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		if at, err := strconv.Unquote(`"` + strings.ReplaceAll(fields[4], `"`, `\"`) + `"`); err == nil && at == path {
			return cannot("%s is a mount point: mount its directory instead, so that all writers share the same marks", path)
		}
	}
	return nil
}

// lockHolder names the process that has the lock of f's file, or "".
func lockHolder(f *os.File) string {
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	list, err := os.Open("/proc/locks")
	if err != nil {
		return ""
	}
	defer list.Close()
	// 1: FLOCK  ADVISORY  WRITE 1234 08:01:5678 0 EOF
	suffix := ":" + strconv.FormatUint(s.Ino, 10)
	for lines := bufio.NewScanner(list); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 6 || fields[1] != "FLOCK" || !strings.HasSuffix(fields[5], suffix) {
			continue
		}
		pid, err := strconv.Atoi(fields[4])
		if err != nil {
			continue
		}
		return describe(pid)
	}
	return ""
}

// describe names a process and says whether it is stopped.
func describe(pid int) string {
	if pid <= 0 {
		return "a process in another container"
	}
	text := fmt.Sprintf("process %d", pid)
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return text
	}
	// 1234 (name) T …; the name may have brackets of its own.
	open, shut := strings.IndexByte(string(stat), '('), strings.LastIndexByte(string(stat), ')')
	if open < 0 || shut < open || shut+2 >= len(stat) {
		return text
	}
	text += " (" + string(stat[open+1:shut])
	if stat[shut+2] == 'T' {
		text += ", stopped"
	}
	return text + ")"
}
