package swap

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/fstab"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

// noSwap is the resource for a swap size of 0. It deactivates every swap area, comments out the swap lines in /etc/fstab, and removes
// the agent's swap files.
type noSwap struct{ host *host.Host }

// Name implements converge.Resource.
func (n *noSwap) Name() string { return "swap/none" }

// Traits implements converge.Resource.
func (*noSwap) Traits() converge.Traits {
	return converge.Traits{
		After:    []string{"package"},
		Triggers: []converge.Trigger{{Kind: converge.OnFile, Name: fstabPath}, {Kind: converge.OnUnit, Name: "swap.target"}},
	}
}

// files returns fstab with its swap entries disabled, if it has any.
func (n *noSwap) files() ([]conffile.File, error) {
	now, err := conffile.ReadOptional(n.host, fstabPath, maxTable)
	without := withoutSwap(now)
	if err != nil || bytes.Equal(without, now) {
		return nil, err
	}
	f, err := conffile.Edited(n.host, fstabPath, without)
	return []conffile.File{f}, err
}

// withoutSwap comments out the lines of swap.
func withoutSwap(table []byte) []byte {
	var b bytes.Buffer
	for line := range bytes.Lines(table) {
		if e, ok := fstab.ParseLine(string(line)); ok && e.Type == "swap" {
			b.WriteString(mark)
		}
		b.Write(line)
	}
	return b.Bytes()
}

// Check implements converge.Resource.
func (n *noSwap) Check(context.Context) (converge.Change, error) {
	files, err := n.files()
	if err != nil {
		return converge.Change{}, err
	}
	table, err := conffile.CheckAll(n.host, files...)
	if err != nil {
		return converge.Change{}, err
	}
	ours, err := n.cleanup().diff()
	if err != nil {
		return converge.Change{}, err
	}
	diffs := []string{table, ours}
	used, err := active(n.host)
	if len(used) > 0 {
		diffs = append(diffs, "swaps to "+strings.Join(slices.Sorted(maps.Keys(used)), ", ")+", wanted none")
	}
	return converge.Change{Diff: textdiff.Join(diffs...)}, err
}

// Apply implements converge.Resource.
func (n *noSwap) Apply(ctx context.Context) error {
	files, err := n.files()
	if err != nil {
		return err
	}
	used, err := active(n.host)
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(used)) {
		err = errors.Join(err, swapOff(ctx, n.host, path))
	}
	err = errors.Join(err, conffile.ApplyAll(n.host, files...))
	if err == nil && len(files) > 0 {
		err = n.host.Units.DaemonReload(ctx)
	}
	return errors.Join(err, n.cleanup().Apply(ctx))
}

// cleanup returns the resource that removes the agent's swap files, without restoring fstab.
func (n *noSwap) cleanup() *unlisted { return &unlisted{host: n.host, keepFstab: true} }
