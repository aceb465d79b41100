//go:build linux

package firewall

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// Messages and attributes of linux/netfilter/nf_tables.h. The fingerprint covers only attributes that affect behaviour, and not
// handles, positions, counters or those that later kernels add. It is stored on machines, so its form must not change.
//
// Attributes are hashed undecoded. github.com/google/nftables silently drops the expressions that it does not know, which would hide a
// change to a rule.
const (
	getTable   = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETTABLE
	getChain   = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETCHAIN
	getRule    = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETRULE
	getSet     = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETSET
	getSetElem = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETSETELEM
	getObject  = unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETOBJ

	// attrTable is the table's name in all of them, attrName that of a set or object.
	attrTable = 1
	attrName  = 2
	attrElems = 3

	// attrKey is the key of a set's element, attrValue the bytes within it.
	attrKey   = 1
	attrValue = 1

	attrObjectType = 3
	attrObjectData = 4
	// objectCounter is the type of named counters.
	objectCounter = 1
	attrBytes     = 1
	attrPackets   = 2
)

var fingerprintedAttrs = map[uint16][]uint16{
	getTable: {1, 2},              // name, flags (dormant)
	getChain: {1, 3, 4, 5, 7, 10}, // table, name, hook, policy, type, flags
	getRule:  {1, 2, 4, 7},        // table, chain, expressions, userdata (the comment)
	getSet:   {1, 2, 3, 4, 5},     // table, name, flags, type and length of keys
}

// readKernelTable reads our table from the kernel. It returns nil if the table does not exist.
func readKernelTable() (*loaded, error) {
	l, err := snapshot()
	if err != nil {
		return nil, fmt.Errorf("cannot ask the kernel for the firewall: %w", err)
	}
	return l, nil
}

func snapshot() (*loaded, error) {
	l := &loaded{members: make(map[string][]netip.Addr)}
	digest := sha256.New()
	for _, kind := range []uint16{getTable, getChain, getSet, getRule} {
		objects, err := list(kind)
		if err != nil {
			return nil, err
		}
		if kind == getTable && len(objects) == 0 {
			return nil, nil
		}
		for _, o := range objects {
			fmt.Fprintf(digest, "%d:", kind)
			for _, a := range fingerprintedAttrs[kind] {
				fmt.Fprintf(digest, "%d=%x;", a, o[a])
			}
			if kind != getSet {
				continue
			}
			elements, err := elements(o[attrName])
			if err != nil {
				return nil, err
			}
			if name := o.text(attrName); isMemberSet(name) {
				if l.members[name], err = addresses(elements); err != nil {
					return nil, err
				}
				continue
			}
			for _, e := range elements {
				fmt.Fprintf(digest, "e=%x;", e)
			}
		}
	}
	l.fingerprint = hex.EncodeToString(digest.Sum(nil))
	return l, nil
}

// object holds netlink attributes by their type, without its flags.
type object map[uint16][]byte

func decode(b []byte) (object, error) {
	attributes, err := nl.ParseRouteAttr(b)
	o := make(object, len(attributes))
	for _, a := range attributes {
		o[a.Attr.Type&nl.NLA_TYPE_MASK] = a.Value
	}
	return o, err
}

func (o object) text(attribute uint16) string { return unix.ByteSliceToString(o[attribute]) }

// list returns the objects of one kind in our table, in the kernel's order. It skips the objects of other tables.
func list(kind uint16, filters ...*nl.RtAttr) ([]object, error) {
	messages, err := rtnl.Dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(int(kind), unix.NLM_F_DUMP)
		request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_INET})
		request.AddData(nl.NewRtAttr(attrTable, nl.ZeroTerminated(table)))
		for _, filter := range filters {
			request.AddData(filter)
		}
		return request.Execute(unix.NETLINK_NETFILTER, 0)
	})
	if err != nil && !errors.Is(err, unix.ENOENT) { // ENOENT: the table or set is missing
		return nil, err
	}
	var objects []object
	for _, m := range messages {
		o, err := decode(m[min(nl.SizeofNfgenmsg, len(m)):])
		if err != nil {
			return nil, err
		}
		if o.text(attrTable) == table {
			objects = append(objects, o)
		}
	}
	return objects, nil
}

// elements returns the encoded elements of a set, sorted: a hash table lists them in any order.
func elements(set []byte) ([]string, error) {
	parts, err := list(getSetElem, nl.NewRtAttr(attrName, set))
	if err != nil {
		return nil, err
	}
	var all []string
	for _, p := range parts {
		elements, err := nl.ParseRouteAttr(p[attrElems])
		if err != nil {
			return nil, err
		}
		for _, e := range elements {
			all = append(all, string(e.Value))
		}
	}
	slices.Sort(all)
	return all, nil
}

// addresses decodes elements of a set of addresses.
func addresses(elements []string) ([]netip.Addr, error) {
	var all []netip.Addr
	for _, e := range elements {
		o, err := decode([]byte(e))
		if err != nil {
			return nil, err
		}
		key, err := decode(o[attrKey])
		if err != nil {
			return nil, err
		}
		if a, ok := netip.AddrFromSlice(key[attrValue]); ok {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all, nil
}

// Counters returns the counters of our table sorted by name, or none if the table is missing.
func Counters(*host.Host) ([]Counter, error) {
	objects, err := list(getObject)
	if err != nil {
		return nil, fmt.Errorf("cannot read the firewall's counters: %w", err)
	}
	var all []Counter
	for _, o := range objects {
		data, err := decode(o[attrObjectData])
		if err != nil {
			return nil, fmt.Errorf("cannot read the firewall's counters: %w", err)
		}
		kind := o[attrObjectType]
		isCounter := len(kind) == 4 && binary.BigEndian.Uint32(kind) == objectCounter
		if !isCounter || len(data[attrBytes]) != 8 || len(data[attrPackets]) != 8 {
			continue
		}
		all = append(all, Counter{
			Name:    o.text(attrName),
			Packets: binary.BigEndian.Uint64(data[attrPackets]), Bytes: binary.BigEndian.Uint64(data[attrBytes]),
		})
	}
	slices.SortFunc(all, func(a, b Counter) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}
