package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	editedCause = "it was edited after it ran, and its guard still passes"
	editRemedy  = "set onEdit: run if the script is safe to repeat, or onEdit: keep to accept the earlier result, " +
		"or give the command a guard that only the new script satisfies"
)

// versionOf identifies a command as its author wrote it, with the variables and secrets that it reads. The rendered script would not
// do, because it may list the pool's members, and resizing a pool edits nothing.
func versionOf(s *desired.State, c *agentv1.Command) once.Version {
	guard, work := []string{c.Creates, c.Test}, []string{c.Run, c.User, c.Directory}
	for _, name := range slices.Sorted(maps.Keys(c.Environment)) {
		work = append(work, name, c.Environment[name])
		if strings.Contains(c.Test, "$"+name) || strings.Contains(c.Test, "${"+name) {
			guard = append(guard, name, c.Environment[name])
		}
	}
	sum := func(texts []string) string {
		if c.Render {
			texts = append(texts, valuesIn(s.Pool, texts)...)
		}
		return starts.Sum(fmt.Appendf(nil, "%q", texts))
	}
	return once.Version{Guard: sum(guard), Work: sum(work)}
}

// valuesIn returns the values of the variables, and the revisions of the secrets, that templates read.
func valuesIn(pool *agentv1.PoolComponent, templates []string) (values []string) {
	for _, text := range templates {
		for _, name := range tmpl.Mentions(text) {
			values = append(values, pool.Variables[name]+pool.StructuredVariables[name])
		}
		secrets := tmpl.Secrets(text)
		for _, ref := range pool.Secrets {
			if slices.Contains(secrets, ref.Name) {
				values = append(values, fmt.Sprint(ref.Revision))
			}
		}
	}
	return values
}

func (c *command) history() once.History {
	return once.History{Host: c.host, Path: c.stateFile(".versions").Path}
}

// edited reports whether the machine has the result of an earlier version of the command, and nothing says what to do about that.
func (c *command) edited() (bool, error) {
	if c.want.Reruns || c.want.KeepsResult {
		return false, nil
	}
	return c.history().Edited(c.version)
}

// acceptVersion lets the guard speak for a version of the command that is no edit, or whose edit the manifest accepts.
func (c *command) acceptVersion() error {
	known, err := c.history().Versions()
	if err != nil {
		return err
	}
	if len(known) == 0 && !c.want.KeepsResult && c.missedEdit() {
		if err := c.stateFile(".missed").Write(editedCause + "\n"); err != nil {
			return err
		}
	}
	added, err := c.history().Accept(c.version, c.want.KeepsResult)
	if err != nil || !c.want.KeepsResult && (!added || len(known) == 0) {
		return err
	}
	return c.stateFile(".missed").Remove()
}

// missedEdit reports whether an agent that kept no history has passed over an edit. Its note tells that only for a script without
// templates. Such an edit fails the proof, but is not refused, because that would hold up services which have run with it all along.
func (c *command) missedEdit() bool {
	if c.want.Reruns || c.want.Render {
		return false
	}
	note, _ := c.stateFile(".note").Read()    // Check reports an error.
	j, err := c.prepare(context.Background()) // Only templates can block.
	return err == nil && j.missing == nil && strings.HasPrefix(note, completed) && !j.done(note)
}

func judge(_ context.Context, p *prove.Round) prove.Verdict {
	v := p.Resources("commands", "command")
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	for _, c := range p.State.Pool.GetCommands() {
		if conffile.Exists(p.Host, stateDir+c.Name+".missed") {
			return prove.Failed(v.Expected, "command/"+c.Name+": "+editedCause, editRemedy)
		}
	}
	return v
}
