package rules

import (
	"math"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Size limits of the values that are stored in the replicated state, in bytes. Longer text is truncated, and a longer ciphertext is
// refused.
const (
	// MaxName is the maximum length of a DNS label.
	MaxName    = 63
	MaxDetail  = 1024
	MaxMessage = 4096
	// MaxCiphertext allows for a secret's value of 64 KiB plus the overhead of encryption.
	MaxCiphertext = 64<<10 + 64
	maxHostKey    = 2048
	maxFact       = 255
)

// Bounds of lists; the excess is dropped.
const (
	// MaxWarnings limits the warnings of one machine.
	MaxWarnings = 32
	maxEvidence = 16
	maxHostKeys = 8
)

// AtMost returns the first n elements of list, or all of them if there are fewer.
func AtMost[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// ValidText replaces the bytes that are not UTF-8, which could not be stored.
func ValidText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// CleanFacts returns a copy of the facts that an agent reported, with long values truncated and invalid values dropped.
func CleanFacts(f *provisionrv1.Facts) *provisionrv1.Facts {
	out := &provisionrv1.Facts{
		OsRelease: text.Head(f.GetOsRelease(), maxFact), Kernel: text.Head(f.GetKernel(), maxFact), Architecture: text.Head(f.GetArchitecture(), MaxName),
		RebootRequired: text.Head(f.GetRebootRequired(), MaxDetail), Cpus: f.GetCpus(), MemoryMib: f.GetMemoryMib(), Backup: f.GetBackup(),
		PackagesDigest: text.Head(f.GetPackagesDigest(), maxFact), SurveyDigest: text.Head(f.GetSurveyDigest(), maxFact),
	}
	for _, key := range AtMost(f.GetSshHostKeys(), maxHostKeys) {
		if len(key) <= maxHostKey {
			out.SshHostKeys = append(out.SshHostKeys, ValidText(key))
		}
	}
	for _, d := range AtMost(f.GetFilesystems(), MaxWarnings) {
		d = proto.CloneOf(d)
		d.Path = text.Head(d.GetPath(), maxFact)
		out.Filesystems = append(out.Filesystems, d)
	}
	if f.GetSshPort() <= math.MaxUint16 {
		out.SshPort = f.GetSshPort()
	}
	if ValidVpnKey(f.GetVpnPublicKey()) {
		out.VpnPublicKey = f.GetVpnPublicKey()
	}
	return out
}

// CleanFailure returns a bounded copy of a failure, or nil for nil.
func CleanFailure(f *provisionrv1.Failure) *provisionrv1.Failure {
	if f == nil {
		return nil
	}
	c := &provisionrv1.Failure{
		Kind: f.GetKind(), Subject: text.Head(f.GetSubject(), MaxDetail), Cause: text.Head(f.GetCause(), MaxMessage), Since: f.GetSince(),
		Next: text.Head(f.GetNext(), MaxDetail), Command: text.Head(f.GetCommand(), MaxDetail), Generation: f.GetGeneration(),
	}
	for _, line := range AtMost(f.GetEvidence(), maxEvidence) {
		c.Evidence = append(c.Evidence, text.Head(line, MaxDetail))
	}
	return c
}

// CleanEvent returns a truncated copy of an untrusted event. It has no version yet.
func CleanEvent(e *provisionrv1.Event) *provisionrv1.Event {
	c := &provisionrv1.Event{
		Time: e.GetTime(), Reason: text.Head(e.GetReason(), MaxName), Message: text.Head(e.GetMessage(), MaxMessage), Warning: e.GetWarning(),
		Pool: text.Head(e.GetPool(), MaxName), Machine: text.Head(e.GetMachine(), MaxName), Slot: text.Head(e.GetSlot(), MaxName),
		Caller: e.GetCaller(), RequestId: text.Head(e.GetRequestId(), MaxName), Failure: CleanFailure(e.GetFailure()),
		Subject:      text.Head(e.GetSubject(), MaxDetail),
		NoticeTarget: text.Head(e.GetNoticeTarget(), MaxMessage), NoticeKey: text.Head(e.GetNoticeKey(), MaxMessage),
	}
	if !c.Time.IsValid() {
		c.Time = nil
	}
	return c
}
