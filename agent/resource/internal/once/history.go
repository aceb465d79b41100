package once

import (
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxVersions is the number of versions that a History holds. The oldest are forgotten first.
	maxVersions     = 32
	maxHistoryBytes = 64 << 10
)

// Version identifies a piece of work as the manifest describes it, by two hashes.
type Version struct {
	// Guard covers what says whether the work is done, and Work what does it.
	Guard string `json:"guard"`
	Work  string `json:"work"`
}

// History is a state file with the versions of a piece of work whose result the machine has. A guard that one version has satisfied
// says nothing about another version with the same guard.
type History struct {
	Host *host.Host
	Path string
}

// Versions returns the versions, oldest first.
func (h History) Versions() (all []Version, err error) {
	err = conffile.LoadJSON(h.Host, h.Path, maxHistoryBytes, &all)
	return all, err
}

// Edited reports whether the machine has the result of another version with the same guard, and not that of v.
func (h History) Edited(v Version) (bool, error) {
	all, err := h.Versions()
	return !slices.Contains(all, v) && slices.ContainsFunc(all, v.sameGuard), err
}

func (v Version) sameGuard(other Version) bool { return other.Guard == v.Guard }

// Accept records that whatever satisfies the guard of v counts as its result, unless v is an edit and evenIfEdited is false. Earlier
// versions stay, so that the change can be undone. It reports whether it has added v.
func (h History) Accept(v Version, evenIfEdited bool) (added bool, err error) {
	all, err := h.Versions()
	if err != nil || slices.Contains(all, v) || !evenIfEdited && slices.ContainsFunc(all, v.sameGuard) {
		return false, err
	}
	return true, h.save(append(all, v))
}

// Done records that v has run, and so has replaced the results of other versions with its guard.
func (h History) Done(v Version) error {
	all, err := h.Versions()
	if err != nil {
		return err
	}
	return h.save(append(slices.DeleteFunc(all, v.sameGuard), v))
}

func (h History) save(all []Version) error {
	return conffile.SaveJSON(h.Host, h.Path, all[max(0, len(all)-maxVersions):])
}

// RefuseEdit returns the error of a resource whose work was edited after it was done. The machine stays as it is, and in service.
func RefuseEdit(resource, cause, remedy string) error {
	// Waiting does not help, as with a unit that cannot start.
	return &converge.Refusal{Subject: resource, Why: converge.Failure{Kind: agentv1.FailureKind_FAILURE_KIND_UNIT, Cause: cause, Next: remedy}}
}
