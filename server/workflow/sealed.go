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

// vault encrypts ("seals") step outputs that contain secrets. A run stores such an output twice: masked for display, and sealed for use
// by later steps. Only the leader's loop has a vault, so previews and descriptions cannot reveal secrets.
type vault struct {
	encrypt Sealer
	decrypt func(*provisionrv1.Secret) ([]byte, error)
}

// seal encrypts output. It returns nil on failure, so that only the steps that need the secret fail.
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

// sealCombined combines the unmasked outputs of results as [CombinedOutput] does, and encrypts the result. It returns nil if they
// contain no secrets.
func (p *planner) sealCombined(results []*provisionrv1.CommandResult) []byte {
	results = slices.Clone(results)
	found := mask.Set{}
	for i, result := range results {
		if len(result.GetSealedOutput()) == 0 {
			continue
		}
		unmasked, err := p.vault.open(result.GetSealedOutput())
		if err != nil {
			return nil
		}
		results[i] = &provisionrv1.CommandResult{Log: result.GetLog(), Output: string(unmasked.Output), Stdout: unmasked.Stdout, StdoutCut: unmasked.StdoutCut}
		for _, m := range unmasked.Masks {
			found[string(m.Text)] = m.Label
		}
	}
	if len(found) == 0 {
		return nil
	}
	output, problem := CombinedOutput(results)
	return p.vault.seal(&agentv1.UnmaskedOutput{Stdout: []byte(output), Problem: problem, Masks: listMasks(found)})
}

func listMasks(set mask.Set) (list []*agentv1.Mask) {
	for _, text := range slices.Sorted(maps.Keys(set)) {
		list = append(list, &agentv1.Mask{Text: []byte(text), Label: set[text]})
	}
	return list
}

// unmaskingRenderer returns a renderer that inserts outputs with their secrets unmasked. Use it only for text that is executed or sent, but not
// stored. Without a vault, the secrets stay masked.
func (p *planner) unmaskingRenderer(m *provisionrv1.Machine) *renderer {
	r := p.renderer(m)
	if p.vault == nil {
		r.forDisplay = true
		return r
	}
	if p.revealed == nil {
		p.revealed = mask.Set{}
	}
	r.vault, r.revealed = p.vault, p.revealed
	return r
}

// reveal decrypts a step's output and returns the value of key. It adds the secrets in that value to r.revealed, so that they are
// masked in later output. masked is the same value as users see it.
func (r *renderer) reveal(step *provisionrv1.StepRun, key, masked string) (string, error) {
	output, err := r.vault.open(step.GetSealedOutput())
	if err != nil {
		return "", fmt.Errorf("cannot decrypt the output of step %s: %w; if the data key has changed since, start a new run", step.GetName(), err)
	}
	value, err := valueOf(&provisionrv1.StepRun{Name: step.GetName(), Output: string(output.Stdout), OutputProblem: output.Problem}, key)
	if err != nil {
		return "", err
	}
	containsWholeSecret := false
	for _, m := range output.Masks {
		if strings.Contains(value, string(m.Text)) {
			r.revealed.Add(mask.Name(m.Label), string(m.Text))
			containsWholeSecret = true
		}
	}
	if !containsWholeSecret && value != masked { // The secret was the entire line KEY=VALUE, so mask VALUE by itself too.
		r.revealed.Add(step.GetName(), value)
	}
	return value, nil
}

// errAfterSecret replaces the error of a template that may quote a secret.
var errAfterSecret = errors.New("it fails with an output that contains a secret, so the error is not shown")

// maskOutcome masks the revealed secrets in an operation's output and error message.
func (p *planner) maskOutcome(out outcome) outcome {
	if len(p.revealed) > 0 && out.problem+out.output != "" {
		out.problem, out.output = p.revealed.ReplaceClipped(out.problem), p.revealed.ReplaceClipped(out.output)
	}
	return out
}
