package workflow

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/text/mask"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// sealedName is the name under which outputs are encrypted. No secret can have it.
const sealedName = "output of a step"

// vault encrypts outputs that contain secrets. A run records such an output twice: masked for people, and sealed for later steps.
// Only the leader's loop has a vault, so plans and descriptions cannot reveal anything.
type vault struct {
	encrypt Sealer
	decrypt func(*provisionrv1.Secret) ([]byte, error)
}

// seal returns nil if it fails. A step that needs the secret then fails, and others are not held up.
func (v *vault) seal(output *agentv1.UnmaskedOutput) []byte {
	plain, err := proto.Marshal(output)
	if err != nil {
		return nil
	}
	sealed, _, _ := v.encrypt(sealedName, 0, plain)
	return sealed
}

func (v *vault) open(sealed []byte) (*agentv1.UnmaskedOutput, error) {
	plain, err := v.decrypt(&provisionrv1.Secret{Metadata: &provisionrv1.Metadata{Name: sealedName}, Ciphertext: sealed})
	if err != nil {
		return nil, err
	}
	output := &agentv1.UnmaskedOutput{}
	return output, proto.Unmarshal(plain, output)
}

// sealCombined is CombinedOutput with the secrets, sealed. It is nil if there are none.
func (p *planner) sealCombined(results []*provisionrv1.CommandResult) []byte {
	results = slices.Clone(results)
	found := mask.Set{}
	for i, result := range results {
		if len(result.GetSealedOutput()) == 0 {
			continue
		}
		one, err := p.vault.open(result.GetSealedOutput())
		if err != nil {
			return nil
		}
		results[i] = &provisionrv1.CommandResult{Log: result.GetLog(), Output: string(one.Output), Stdout: one.Stdout, StdoutCut: one.StdoutCut}
		for _, m := range one.Masks {
			found[string(m.Text)] = m.Label
		}
	}
	if len(found) == 0 {
		return nil
	}
	output, problem := CombinedOutput(p.writtenFor(), results)
	return p.vault.seal(&agentv1.UnmaskedOutput{Stdout: []byte(output), Problem: problem, Masks: listMasks(found)})
}

func listMasks(set mask.Set) (list []*agentv1.Mask) {
	for _, text := range slices.Sorted(maps.Keys(set)) {
		list = append(list, &agentv1.Mask{Text: []byte(text), Label: set[text]})
	}
	return list
}

// revealing returns a renderer for texts that are used but not recorded, which therefore get outputs with their secrets.
func (p *planner) revealing(m *provisionrv1.Machine) *renderer {
	r := p.renderer(m)
	if p.vault == nil {
		r.forPeople = true
		return r
	}
	if p.revealed == nil {
		p.revealed = mask.Set{}
	}
	r.vault, r.revealed = p.vault, p.revealed
	return r
}

// reveal reads a step's sealed output, and notes what must be masked from now on. masked is the value that people see.
func (r *renderer) reveal(step *provisionrv1.StepRun, key, masked string) (string, error) {
	output, err := r.vault.open(step.GetSealedOutput())
	if err != nil {
		return "", fmt.Errorf("cannot decrypt the output of step %s: %w; if the data key has changed since, start a new run", step.GetName(), err)
	}
	value, err := valueOf(&provisionrv1.StepRun{Name: step.GetName(), Output: string(output.Stdout), OutputProblem: output.Problem}, key)
	if err != nil {
		return "", err
	}
	whole := false
	for _, m := range output.Masks {
		if strings.Contains(value, string(m.Text)) {
			r.revealed.Add(mask.Name(m.Label), string(m.Text))
			whole = true
		}
	}
	if !whole && value != masked { // The line KEY=VALUE was the secret.
		r.revealed.Add(step.GetName(), value)
	}
	return value, nil
}

// errAfterSecret replaces the error of a template that may quote a secret.
var errAfterSecret = errors.New("it fails with an output that contains a secret, so the error is not shown")

// conceal masks the secrets that an operation was given in what it reports.
func (p *planner) conceal(out outcome) outcome {
	if len(p.revealed) > 0 && out.problem+out.output != "" {
		out.problem, out.output = p.revealed.ReplaceClipped(out.problem), p.revealed.ReplaceClipped(out.output)
	}
	return out
}
