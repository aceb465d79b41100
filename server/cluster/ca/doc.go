// Package ca is the cluster's certificate authority and the source of its one-time tokens.
//
// The authority has no files: its signing keys are rows of the state, sealed with the cluster's data key (see package
// seal), so that every member can sign and none needs to be special. A row is in one of three states:
//
//	prepared  trusted, signs nothing
//	active    trusted; among TLS authorities the newest signs for agents and users, the oldest for servers
//	retired   not trusted any more
//
// A rotation ([CA.Rotate]) adds an active authority and sets the time at which the leader retires the earlier ones ([CA.Due]). Until
// then servers present certificates from the oldest, which clients that missed the rotation still trust.
//
// SSH has a separate authority, an Ed25519 key: the active one signs, prepared ones are trusted. It makes host certificates for
// machines and short-lived user certificates; see [CA.SignHost] and [CA.SignUser]. Functions that read TLS authorities skip the SSH
// ones.
//
// The certificates of users' services have a third authority, which no part of Provisionr trusts; see [CA.IssueService] and
// [CA.RotateServices].
//
// Secrets of users are encrypted with the same data key, each bound to its name and revision.
//
// Tokens are derived, never stored: every server computes the same token for a machine and launch attempt. A machine's beacon token, with
// which it reports its boot progress, is derived from its join token but does not reveal it. All comparisons are in constant time.
package ca

//test:run race
