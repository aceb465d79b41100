package restored

import (
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// AccessToConfirm lists the keys, users, tokens and VPN peers that an admin confirms by resuming a cluster that was rebuilt from a
// snapshot. It returns nil for any other cluster.
func AccessToConfirm(s *state.Snapshot, now time.Time) (all []*provisionrv1.RecoveryDifference) {
	if !state.Unconfirmed(s.Cluster()) {
		return nil
	}
	add := func(kind, name, message string) {
		all = append(all, &provisionrv1.RecoveryDifference{Kind: kind, Name: name, Message: message})
	}
	for user := range s.Users() {
		if !user.GetSpec().GetDisabled() {
			add("user", user.GetMetadata().GetName(), "has the role "+state.RoleName(state.HighestRole(user)))
		}
	}
	for token := range s.Tokens() {
		expired := token.GetExpires() != nil && !token.GetExpires().AsTime().After(now)
		if !expired && state.SuspendsToken(s.Cluster(), token) {
			add("token", token.GetMetadata().GetName(), "acts as user "+token.GetUser())
		}
	}
	for peer := range s.VpnPeers() {
		add("vpn peer", peer.GetMetadata().GetName(), "can connect to vpn "+peer.GetSpec().GetVpn())
	}
	for key := range s.Authorities() {
		if key.GetState() != "retired" {
			add("key", fmt.Sprintf("%.16s", key.GetId()), RotateCommand(key)+" replaces it")
		}
	}
	return all
}

// RefuseResume returns why the caller cannot end a cluster's recovery, or nil. Only a person can confirm a takeover.
func RefuseResume(c *provisionrv1.Cluster, caller *provisionrv1.Caller) *errs.Error {
	switch {
	case c.GetTakeover().GetTrial():
		return errs.New(errs.Conflict, "cannot resume: this cluster was restored as a trial").
			WithHint("to replace the lost servers, repeat `provisionr server restore` without --trial, into an empty data directory")
	case state.Unconfirmed(c) && caller.GetKind() == "server":
		return errs.New(errs.Conflict, "cannot resume: a user must confirm who has access").
			WithHint("get credentials with `provisionr server admin`")
	}
	return nil
}

// RotateCommand returns the command that replaces a signing key, in backquotes.
func RotateCommand(key *raftlogv1.Authority) string {
	return "`" + strings.TrimSpace("provisionr cluster rotate-authority "+key.GetPurpose()) + "`"
}
