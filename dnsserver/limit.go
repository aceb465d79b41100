package dnsserver

import (
	"hash/maphash"
	"net/netip"
	"sync/atomic"
)

// responseKind is a class of responses with its own rate limit.
type responseKind uint8

const (
	kindPositive responseKind = iota
	kindNoData
	kindNameError
	kindError
	// kindSlow covers responses that need more work than a lookup, such as transfers and online signing.
	kindSlow
)

// limitDecision is the limiter's decision on one response.
type limitDecision uint8

const (
	limitAllow limitDecision = iota
	// limitSlip allows a minimal response, which is useless for amplification.
	limitSlip
	limitDrop
)

const (
	// Of the responses above the limit, one in slipRatio "slips" through in minimal form, so that a real client can retry.
	slipRatio = 2
	// The table is set-associative. It has tableSets sets of entriesPerSet entries, and each set is the size of a cache line.
	entriesPerSet = 8
	tableSets     = 4096
)

// A table entry is one uint64. From the high bits to the low bits, it contains a tag (24 bits of the hash of network and kind), a time
// in seconds (16 bits), and the number of responses in that second (24 bits).
const (
	countBits  = 24
	countMax   = 1<<countBits - 1
	secondBits = 16
	secondMask = 1<<secondBits - 1
	tagShift   = countBits + secondBits
)

// limiter implements response rate limiting per source network (IPv4 /24, IPv6 /56) and kind, so that the server cannot flood a spoofed
// address. When the table is full, it keeps the busiest networks. It takes no locks, and tolerates lost updates.
type limiter struct {
	seed  maphash.Seed
	limit uint64
	table [tableSets][entriesPerSet]atomic.Uint64
}

// newLimiter returns a limiter that allows perSecond responses. If perSecond is not positive it returns nil, which allows everything.
func newLimiter(perSecond int) *limiter {
	if perSecond <= 0 {
		return nil
	}
	return &limiter{seed: maphash.MakeSeed(), limit: uint64(min(perSecond, countMax-1))}
}

// decide counts a response and decides whether to send it. The second may come from any clock that moves forward.
func (l *limiter) decide(source netip.Addr, k responseKind, second uint32) limitDecision {
	if l == nil {
		return limitAllow
	}
	key := source.As16()
	if source.Is4() {
		clear(key[12+prefixBitsV4/8:])
	} else {
		clear(key[prefixBitsV6/8:])
	}
	key[len(key)-1] = byte(k)
	hash := maphash.Bytes(l.seed, key[:])
	// The tag is never zero, so that an unused entry does not match.
	tagAndSecond := (hash>>tagShift|1)<<tagShift | uint64(second&secondMask)<<countBits
	entry, n := l.find(hash, tagAndSecond)
	n = min(n+1, countMax)
	entry.Store(tagAndSecond | n)
	switch {
	case n <= l.limit:
		return limitAllow
	case (n-l.limit)%slipRatio == 0 && n < countMax:
		return limitSlip
	}
	return limitDrop
}

// find returns the entry with the given tag, and its count for the given second. If no entry has the tag, it returns the least busy
// entry of the set, to be overwritten, and a count of 0.
func (l *limiter) find(hash, tagAndSecond uint64) (entry *atomic.Uint64, count uint64) {
	line, lowest := &l.table[hash%tableSets], uint64(countMax+1)
	for i := range line {
		word := line[i].Load()
		count = word & countMax
		// An entry from another second is treated as empty, so it is evicted first.
		if stale := (word^tagAndSecond)>>countBits&secondMask != 0; stale {
			count = 0
		}
		if word>>tagShift == tagAndSecond>>tagShift {
			return &line[i], count
		}
		if count < lowest {
			lowest, entry = count, &line[i]
		}
	}
	return entry, 0
}

// Prefix lengths by which sources are grouped.
const (
	prefixBitsV4 = 24
	prefixBitsV6 = 56
)

// networkOf returns the network of a source.
func networkOf(source netip.Addr) netip.Prefix {
	size := prefixBitsV6
	if source.Is4() {
		size = prefixBitsV4
	}
	prefix, _ := source.Prefix(size) // The sizes are right for the families.
	return prefix
}
