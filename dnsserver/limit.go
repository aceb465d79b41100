package dnsserver

import (
	"hash/maphash"
	"net/netip"
	"sync/atomic"
)

// kind is a class of responses with its own rate limit.
type kind uint8

const (
	kindPositive kind = iota
	kindNoData
	kindNameError
	kindError
	// kindSlow is everything that costs more than a look-up.
	kindSlow
)

// permit is the limiter's decision on one response.
type permit uint8

const (
	permitAnswer permit = iota
	// permitSlip allows a minimal response, which is useless for amplification.
	permitSlip
	permitNone
)

const (
	// One in slip responses above the limit is still sent, truncated.
	slip = 2
	// The table is set-associative: lines cache lines of ways entries each.
	ways  = 8
	lines = 4096
)

// An entry packs a source's tag, a second and a count.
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
	table [lines][ways]atomic.Uint64
}

// newLimiter returns nil, which means no limit, unless perSecond is positive.
func newLimiter(perSecond int) *limiter {
	if perSecond <= 0 {
		return nil
	}
	return &limiter{seed: maphash.MakeSeed(), limit: uint64(min(perSecond, countMax-1))}
}

// permit counts a response and decides whether to send it. The second may come from any clock that moves forward.
func (l *limiter) permit(source netip.Addr, k kind, second uint32) permit {
	if l == nil {
		return permitAnswer
	}
	key := source.As16()
	if source.Is4() {
		clear(key[12+network4/8:])
	} else {
		clear(key[network6/8:])
	}
	key[len(key)-1] = byte(k)
	hash := maphash.Bytes(l.seed, key[:])
	// The tag is never zero, so that an unused entry does not match.
	head := (hash>>tagShift|1)<<tagShift | uint64(second&secondMask)<<countBits
	entry, n := l.find(hash, head)
	n = min(n+1, countMax)
	entry.Store(head | n)
	switch {
	case n <= l.limit:
		return permitAnswer
	case (n-l.limit)%slip == 0 && n < countMax:
		return permitSlip
	}
	return permitNone
}

// find returns the entry with head's tag and its count in head's second, or else the entry to evict.
func (l *limiter) find(hash, head uint64) (entry *atomic.Uint64, count uint64) {
	line, lowest := &l.table[hash%lines], uint64(countMax+1)
	for i := range line {
		word := line[i].Load()
		// Entries of other seconds count nothing, and so are evicted first.
		if count = word & countMax; (word^head)>>countBits&secondMask != 0 {
			count = 0
		}
		if word>>tagShift == head>>tagShift {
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
	network4 = 24
	network6 = 56
)

// networkOf returns the network of a source.
func networkOf(source netip.Addr) netip.Prefix {
	size := network6
	if source.Is4() {
		size = network4
	}
	prefix, _ := source.Prefix(size) // The sizes are right for the families.
	return prefix
}
