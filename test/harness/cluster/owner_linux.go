package cluster

import (
	"encoding/binary"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// socketOf returns the name, as in /proc/PID/fd, of the local socket that connects two IPv4 addresses.
// It asks the kernel for that one socket, because reading /proc/net/tcp can take seconds.
func socketOf(from, to *net.TCPAddr) (string, error) {
	type header struct { // struct nlmsghdr
		Length      uint32
		Kind, Flags uint16
		_           [2]uint32
	}
	type socketID struct { // struct inet_diag_sockid, whose ports are big-endian
		Ports    [4]byte
		From, To [16]byte
		_        uint32
		Cookie   uint64
	}
	request := struct { // struct inet_diag_req_v2
		Header           header
		Family, Protocol uint8
		_                [2]uint8
		States           uint32
		ID               socketID
	}{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), ID: socketID{Cookie: ^uint64(0)}}
	request.Header = header{Length: uint32(binary.Size(request)), Kind: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	binary.BigEndian.PutUint32(request.ID.Ports[:], uint32(from.Port)<<16|uint32(to.Port))
	copy(request.ID.From[:], from.IP.To4())
	copy(request.ID.To[:], to.IP.To4())
	b, _ := binary.Append(nil, binary.NativeEndian, request) // it has a fixed size
	b, err := askKernel(b)
	if err != nil {
		return "", err
	}
	var response struct { // struct inet_diag_msg
		Header header
		_      [4]uint8
		_      socketID
		_      [4]uint32
		Inode  uint32
	}
	if _, err := binary.Decode(b, binary.NativeEndian, &response); err != nil || response.Header.Kind != unix.SOCK_DIAG_BY_FAMILY {
		return "", fmt.Errorf("the kernel names no socket from %v to %v", from, to)
	}
	return fmt.Sprintf("socket:[%d]", response.Inode), nil
}

// askKernel sends one request to the kernel's socket diagnostics, and returns the response.
func askKernel(request []byte) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, request); err != nil {
		return nil, err
	}
	response := make([]byte, 1024)
	size, err := unix.Read(fd, response)
	return response[:max(size, 0)], err
}
