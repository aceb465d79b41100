package poolview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Severity says how likely a failure is to pass by itself, which decides how long a rollout bears with it.
type Severity int

const (
	// Starting is what any service shows before it is up. It has until the deadline.
	Starting Severity = iota
	// Uncertain may be a hiccup, and counts if it lasts.
	Uncertain
	// Final counts at once.
	Final
)

// SeverityOf returns the severity of a failure.
func SeverityOf(f *provisionrv1.Failure) Severity {
	switch f.GetKind() {
	case provisionrv1.FailureKind_FAILURE_KIND_STARTING, provisionrv1.FailureKind_FAILURE_KIND_CHECK:
		return Starting
	case provisionrv1.FailureKind_FAILURE_KIND_UNIT, provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, provisionrv1.FailureKind_FAILURE_KIND_CONTESTED:
		return Final
	}
	return Uncertain
}

// causesFirst lists kinds so that one that can cause another comes before it.
var causesFirst = []provisionrv1.FailureKind{
	provisionrv1.FailureKind_FAILURE_KIND_CONTESTED, provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, provisionrv1.FailureKind_FAILURE_KIND_UNIT,
	provisionrv1.FailureKind_FAILURE_KIND_STEP, provisionrv1.FailureKind_FAILURE_KIND_STARTING, provisionrv1.FailureKind_FAILURE_KIND_PROOF,
	provisionrv1.FailureKind_FAILURE_KIND_CHECK,
}

// Root returns the one of two failures that is more likely the cause of the other, or else the first. Either may be nil.
func Root(a, b *provisionrv1.Failure) *provisionrv1.Failure {
	if a == nil || b != nil && slices.Index(causesFirst, b.GetKind()) < slices.Index(causesFirst, a.GetKind()) {
		return b
	}
	return a
}

// A file system is low below a tenth of its space or inodes. A tenth of a large disk is plenty, hence lowBytes.
const (
	lowShare = 10
	lowBytes = 5 << 30
)

// DiskWarning returns the warning about a file system of a machine that is running out of space or inodes, or nil.
func DiskWarning(slot string, d *provisionrv1.DiskUsage) *provisionrv1.Failure {
	f := &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_DISK, Subject: d.GetPath(), Next: "when it is full, services and changes fail on this machine",
	}
	switch {
	case d.GetAvailableBytes() < min(d.GetSizeBytes()/lowShare, lowBytes):
		f.Cause = fmt.Sprintf("running out of space: %d of %d MiB are left", d.GetAvailableBytes()>>20, d.GetSizeBytes()>>20)
		f.Command = fmt.Sprintf("provisionr exec %s -- du -xh --max-depth=2 %s", slot, shellWord(d.GetPath()))
	case d.GetAvailableInodes() < d.GetInodes()/lowShare:
		f.Cause = fmt.Sprintf("running out of inodes: %d of %d are left", d.GetAvailableInodes(), d.GetInodes())
		f.Command = fmt.Sprintf("provisionr exec %s -- du -x --inodes --max-depth=2 %s", slot, shellWord(d.GetPath()))
	default:
		return nil
	}
	return f
}

// shellWord quotes a word for a shell, unless it needs no quotes.
func shellWord(word string) string {
	if strings.Trim(word, "/._-0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") == "" {
		return word
	}
	return text.ShellQuote(word)
}
