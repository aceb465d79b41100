package swap

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/fstab"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

// unitHead begins our swap units.
const unitHead = systemdunit.Header + "[Unit]\nDescription=Swap file of provisionr\n"

// unlisted is the resource that cleans up after a change of the swap settings. It removes the agent's swap files that are no longer
// wanted, and restores the fstab entries that the agent commented out to disable swap.
type unlisted struct {
	host *host.Host
	// wanted are units that stay.
	wanted map[string]bool
	// keepFstab leaves fstab as it is.
	keepFstab bool
}

// Name implements converge.Resource.
func (l *unlisted) Name() string { return "swap/left" }

// Traits implements converge.Resource.
func (*unlisted) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (l *unlisted) Check(context.Context) (converge.Change, error) {
	text, err := l.diff()
	return converge.Change{Diff: text}, err
}

func (l *unlisted) diff() (string, error) {
	units, err := l.units()
	if err != nil {
		return "", err
	}
	var diffs []string
	if len(units) > 0 {
		diffs = append(diffs, "swap files that are not wanted: "+strings.Join(units, ", "))
	}
	table, err := l.restoredFstab()
	if table != nil {
		diffs = append(diffs, fstabPath+": swap entries are commented out, wanted restored")
	}
	return textdiff.Join(diffs...), err
}

func (l *unlisted) units() ([]string, error) {
	return systemdunit.Leftovers(l.host, unitHead, l.wanted, "swap")
}

// restoredFstab returns fstab with its disabled swap lines restored, or nil if there are none.
func (l *unlisted) restoredFstab() ([]byte, error) {
	if l.keepFstab {
		return nil, nil
	}
	now, err := conffile.ReadOptional(l.host, fstabPath, maxTable)
	if err != nil || !bytes.Contains(now, []byte(mark)) {
		return nil, err
	}
	var b bytes.Buffer
	for line := range bytes.Lines(now) {
		b.Write(bytes.TrimPrefix(line, []byte(mark)))
	}
	if bytes.Equal(b.Bytes(), now) {
		return nil, nil
	}
	return b.Bytes(), nil
}

// Apply implements converge.Resource.
func (l *unlisted) Apply(ctx context.Context) error {
	units, err := l.units()
	if err != nil {
		return err
	}
	for _, unit := range units {
		err = errors.Join(err, l.remove(ctx, unit))
	}
	table, fstabErr := l.restoredFstab()
	if table == nil {
		return errors.Join(err, fstabErr)
	}
	fstabErr = conffile.Rewrite(l.host, fstabPath, table)
	if fstabErr == nil {
		fstabErr = l.host.Units.DaemonReload(ctx)
	}
	if fstabErr == nil {
		fstabErr = l.swapOn(ctx)
	}
	return errors.Join(err, fstabErr)
}

// swapOn enables the swap areas in fstab.
func (l *unlisted) swapOn(ctx context.Context) error {
	_, err := command.Run(ctx, l.host, host.Command{Path: "swapon", Args: []string{"--all", "--ifexists"}, Timeout: time.Minute})
	return err
}

// inFstab reports whether fstab has a swap entry for the file, even a disabled one. Such a file predates the agent and is kept.
func (l *unlisted) inFstab(path string) (bool, error) {
	table, err := conffile.ReadOptional(l.host, fstabPath, maxTable)
	if err != nil {
		return false, err
	}
	for line := range strings.Lines(string(table)) {
		if e, ok := fstab.ParseLine(strings.TrimPrefix(line, mark)); ok && e.Type == "swap" && e.Source == path {
			return true, nil
		}
	}
	return false, nil
}

// remove deactivates one of the agent's swap files, and removes it and its unit.
func (l *unlisted) remove(ctx context.Context, unit string) error {
	b, err := conffile.Read(l.host, unitDir+unit, maxTable)
	if err != nil {
		return err
	}
	path := swapPathOf(string(b))
	if theirs, err := l.inFstab(path); path == "" || theirs || err != nil {
		if err == nil {
			err = systemdunit.Remove(ctx, l.host, unit)
		}
		if err == nil && theirs && !l.keepFstab {
			err = l.swapOn(ctx)
		}
		return err
	}
	if err := deactivate(ctx, l.host, path); err != nil {
		return err
	}
	// Remove the file first, because the unit is what marks it as ours.
	if found, err := inspectFile(l.host, path); err != nil {
		return err
	} else if found.isSwap {
		if err := conffile.Remove(l.host, path); err != nil {
			return err
		}
	}
	return systemdunit.Remove(ctx, l.host, unit)
}

// swapPathOf returns the file that a unit swaps to.
func swapPathOf(unit string) string {
	for line := range strings.Lines(unit) {
		if v, ok := strings.CutPrefix(line, "What="); ok {
			return strings.ReplaceAll(strings.TrimSuffix(v, "\n"), "%%", "%")
		}
	}
	return ""
}
