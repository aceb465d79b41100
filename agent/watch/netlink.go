package watch

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// listen calls handle for each message to the netlink groups until ctx ends, and lost if messages were dropped. The body is valid
// only during the call.
func listen(ctx context.Context, protocol int, groups uint32, lost func(), handle func(kind uint16, body []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return fmt.Errorf("cannot open netlink: %w", os.NewSyscallError("socket", err))
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	defer socket.Close()
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stop()
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}); err != nil {
		return fmt.Errorf("cannot join netlink groups: %w", os.NewSyscallError("bind", err))
	}
	lost() // earlier events were missed
	buf := make([]byte, readSize)
	for {
		n, err := socket.Read(buf)
		switch {
		case errors.Is(err, unix.ENOBUFS):
			lost()
			continue
		case err != nil:
			return fmt.Errorf("cannot read netlink: %w", err)
		case n == len(buf):
			lost() // truncated
		}
		for b := buf[:n]; len(b) >= unix.SizeofNlMsghdr; {
			size := int(binary.NativeEndian.Uint32(b))
			if size < unix.SizeofNlMsghdr || size > len(b) {
				lost()
				break
			}
			handle(binary.NativeEndian.Uint16(b[4:]), b[unix.SizeofNlMsghdr:size])
			b = b[min(len(b), (size+3)&^3):]
		}
	}
}

// families maps the protocol families of linux/netfilter.h to their names in nft(8).
var families = map[byte]string{
	unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6", unix.NFPROTO_ARP: "arp", unix.NFPROTO_BRIDGE: "bridge", unix.NFPROTO_NETDEV: "netdev",
}

// tables watches nftables tables, named FAMILY/TABLE.
type tables struct {
	mu    sync.Mutex
	names []string
}

func newTables() *tables { return &tables{} }

func (w *tables) set(names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names = slices.Clone(names)
}

func (w *tables) run(ctx context.Context, t sink) error {
	return listen(ctx, unix.NETLINK_NETFILTER, 1<<(unix.NFNLGRP_NFTABLES-1), t.lost, func(kind uint16, body []byte) {
		if name := tableOf(kind, body); name != "" && w.wants(name) {
			t.touch(name)
		}
	})
}

func (w *tables) wants(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.names, name)
}

// tableOf returns the table that an nftables message is about, or "". The body has a four-byte header that starts with the family.
// Attribute 1 is the table's name, except in generation messages (linux/netfilter/nf_tables.h).
func tableOf(kind uint16, body []byte) string {
	const header, attribute, tableName = 4, 4, 1
	if kind>>8 != unix.NFNL_SUBSYS_NFTABLES || kind&0xff == unix.NFT_MSG_NEWGEN || len(body) < header {
		return ""
	}
	family := families[body[0]]
	for b := body[header:]; len(b) >= attribute; {
		size := int(binary.NativeEndian.Uint16(b))
		if size < attribute || size > len(b) {
			return ""
		}
		if binary.NativeEndian.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER) == tableName {
			return family + "/" + string(bytes.TrimRight(b[attribute:size], "\x00"))
		}
		b = b[min(len(b), (size+3)&^3):]
	}
	return ""
}

// network watches links, addresses and routes. It has one name, which is empty.
type network struct{ wanted atomic.Bool }

func (w *network) set(names []string) { w.wanted.Store(len(names) > 0) }

func (w *network) run(ctx context.Context, t sink) error {
	const groups = unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR | unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV6_ROUTE
	return listen(ctx, unix.NETLINK_ROUTE, groups, t.lost, func(uint16, []byte) {
		if w.wanted.Load() {
			t.touch("")
		}
	})
}
