//go:build linux

package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// listen calls handle for each message to the netlink groups until ctx ends, and lost if messages were dropped.
func listen(ctx context.Context, protocol int, groups []uint, lost func(), handle func(kind uint16, body []byte)) error {
	socket, err := nl.Subscribe(protocol, groups...)
	if err != nil {
		return fmt.Errorf("cannot join netlink groups: %w", err)
	}
	defer socket.Close()
	stop := context.AfterFunc(ctx, socket.Close)
	defer stop()
	lost() // earlier events were missed
	for {
		messages, _, err := socket.Receive()
		if errors.Is(err, unix.ENOBUFS) {
			lost()
		} else if err != nil {
			return fmt.Errorf("cannot read netlink: %w", err)
		}
		for _, m := range messages {
			handle(m.Header.Type, m.Data)
		}
	}
}

// families maps the protocol families of linux/netfilter.h to their names in nft(8).
var families = map[byte]string{
	unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6", unix.NFPROTO_ARP: "arp", unix.NFPROTO_BRIDGE: "bridge", unix.NFPROTO_NETDEV: "netdev",
}

// tables watches nftables tables, named FAMILY/TABLE. The monitor of github.com/google/nftables does not say which table a set or an
// element belongs to.
type tables struct {
	mu    sync.Mutex
	names []string
}

func (w *tables) set(names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names = slices.Clone(names)
}

func (w *tables) run(ctx context.Context, t sink) error {
	return listen(ctx, unix.NETLINK_NETFILTER, []uint{unix.NFNLGRP_NFTABLES}, t.lost, func(kind uint16, body []byte) {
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
	const tableName = 1
	if kind>>8 != unix.NFNL_SUBSYS_NFTABLES || kind&0xff == unix.NFT_MSG_NEWGEN || len(body) < nl.SizeofNfgenmsg {
		return ""
	}
	attributes, _ := nl.ParseRouteAttr(body[nl.SizeofNfgenmsg:]) // none, if they are malformed
	for _, a := range attributes {
		if a.Attr.Type&nl.NLA_TYPE_MASK == tableName {
			return families[body[0]] + "/" + unix.ByteSliceToString(a.Value)
		}
	}
	return ""
}

// network watches links, addresses, routes and routing rules. It has one name, which is empty.
type network struct{ wanted atomic.Bool }

func (w *network) set(names []string) { w.wanted.Store(len(names) > 0) }

func (w *network) run(ctx context.Context, t sink) error {
	groups := []uint{
		unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE,
		unix.RTNLGRP_IPV4_RULE,
	}
	return listen(ctx, unix.NETLINK_ROUTE, groups, t.lost, func(uint16, []byte) {
		if w.wanted.Load() {
			t.touch("")
		}
	})
}
