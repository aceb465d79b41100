package identity

import (
	"cmp"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// takeoverFile has the latest signed takeover: the proof that the cluster was rebuilt, and that earlier servers are superseded.
const takeoverFile = "takeover"

// loadTakeover reads the file. If it is missing or damaged, the next server that is obeyed sends its takeover again.
func (i *Identity) loadTakeover() {
	data, _ := i.config.Host.ReadFile(filepath.Join(i.config.Dir, takeoverFile))
	if t := (&agentv1.Takeover{}); proto.Unmarshal(data, t) == nil && t.GetId() != 0 {
		i.takeover = t
	}
}

// Takeover returns the latest signed takeover that a server has sent, or nil.
func (i *Identity) Takeover() *agentv1.Takeover {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.takeover
}

// Obey returns an error if a server with this takeover, which may be nil, belongs to a superseded cluster. Otherwise it remembers the
// takeover if it is signed. An unsigned one is not confirmed yet, so the machine may still return to the earlier cluster.
func (i *Identity) Obey(t *agentv1.Takeover) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	file := filepath.Join(i.dir(), takeoverFile)
	if t.GetId() < i.takeover.GetId() {
		return errs.New(errs.Conflict, "the server is superseded: its cluster was rebuilt on server %s at %s",
			i.takeover.GetServer(), time.Unix(0, i.takeover.GetId()).UTC().Format(time.RFC3339)).
			WithHint("stop that server; to obey it instead, delete %s and restart the agent", file)
	}
	if t.GetId() == i.takeover.GetId() || len(t.GetSignature()) == 0 {
		return nil
	}
	i.takeover = t
	data, err := proto.Marshal(t)
	if err == nil {
		err = pki.WriteFile(file, data)
	}
	if err != nil {
		// A full disk must not end the session, through which an operator can free space.
		i.config.Logger.Error("cannot save the cluster's takeover", "error", err)
	}
	return nil
}

// compareTrust returns a positive number if a trust bundle is newer than the stored one, and a negative one if it is older. Versions
// compare only within one takeover, because a restore from an old snapshot repeats them. The caller holds mu.
func (i *Identity) compareTrust(t *agentv1.Trust) int {
	switch id := t.GetTakeover().GetId(); {
	case id < i.takeover.GetId():
		return -1
	case id != i.state.TrustTakeover:
		return 1
	}
	return cmp.Compare(t.Version, i.state.TrustVersion)
}
