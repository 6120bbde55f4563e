package sockets

import (
	"encoding/binary"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// PeerPath returns the path to which a Unix socket is connected, or "".
func PeerPath(inode string) string {
	const showName, showPeer = 1, 4
	own, _ := strconv.ParseUint(inode, 10, 32)
	peer := describeUnix(uint32(own), showPeer)
	if len(peer) != 4 {
		return ""
	}
	return strings.TrimRight(string(describeUnix(binary.NativeEndian.Uint32(peer), showName)), "\x00")
}

// describeUnix returns the first attribute of a socket, or nil. See sock_diag(7).
func describeUnix(inode, show uint32) []byte {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	const requestSize, attributeAt, all = 40, 32, ^uint32(0)
	header := unix.NlMsghdr{Len: requestSize, Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	request, _ := binary.Append(nil, binary.NativeEndian, header)
	request, _ = binary.Append(append(request, unix.AF_UNIX, 0, 0, 0), binary.NativeEndian, []uint32{all, inode, show, all, all})
	reply := make([]byte, 512)
	if _, err = unix.Write(fd, request); err == nil {
		_, err = unix.Read(fd, reply)
	}
	size := int(binary.NativeEndian.Uint16(reply[attributeAt:]))
	if err != nil || binary.NativeEndian.Uint16(reply[4:]) != header.Type || size < 4 {
		return nil
	}
	return reply[attributeAt+4 : attributeAt+size]
}
