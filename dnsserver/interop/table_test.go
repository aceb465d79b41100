//go:build machine

package interop

import (
	"slices"

	"github.com/miekg/dns"
)

// explanation describes one accepted difference between our DNS responses and those of a peer, NSD or Knot. The differential test fails
// on a difference that no explanation matches.
type explanation struct {
	// query, ours and theirs describe the query and the two responses for the generated reference page.
	query, ours, theirs string
	// peers are the servers whose response differs from ours.
	peers []string
	// why says which behaviour is correct, and rfc cites the source.
	why, rfc string
	// fields are the fields of a reply that may differ.
	fields []string
	match  func(d difference) bool
}

// explains reports whether the entry is about a difference.
func (e explanation) explains(d difference) bool {
	return slices.Contains(e.peers, d.peer) && slices.Contains(e.fields, d.field) && e.match(d)
}

// Common values for explanation.peers and explanation.fields. The field "reply" says whether a server responded at all.
var (
	both        = []string{"nsd", "knot"}
	onlyNSD     = []string{"nsd"}
	onlyKnot    = []string{"knot"}
	replyOnly   = []string{"reply"}
	replyOrCode = []string{"reply", "code"}
	sections    = []string{"answer", "authority", "additional"}
)

// ourCodeIn reports whether our response code is one of the given codes.
func (d difference) ourCodeIn(codes ...int) bool {
	return slices.ContainsFunc(codes, func(code int) bool { return d.ours["code"] == dns.RcodeToString[code] })
}

// theirCodeIn reports whether the peer's response code is one of the given codes.
func (d difference) theirCodeIn(codes ...int) bool {
	return slices.ContainsFunc(codes, func(code int) bool { return d.theirs["code"] == dns.RcodeToString[code] })
}

func (d difference) peerSilent() bool { return d.theirs["reply"] == "silence" }

// malformed reports whether we found the query malformed.
func (d difference) malformed() bool { return d.ourCodeIn(dns.RcodeFormatError) }
