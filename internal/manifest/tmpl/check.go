package tmpl

import (
	"errors"
	"strings"
	"text/template"
)

// Check renders a template for the first and last machine of [Sample] data. Branches that are not taken are only parsed, and so is
// what follows a failure that real data may not cause.
func (s *Budget) Check(text string, data Data) error {
	if err := s.checkOne(text, data); err != nil {
		return err
	}
	if n := len(data.Pool.Members); n > 1 {
		last := data.Pool.Members[n-1]
		data.Machine.Name, data.Machine.FQDN, data.Machine.Index, data.Machine.Address = last.Name, last.FQDN, last.Index, last.Address
		return s.checkOne(text, data)
	}
	return nil
}

func (s *Budget) checkOne(text string, data Data) error {
	b := s.startFor(data)
	_, err := b.render(text, data.visible(), nil)
	if err == nil || certain(err) {
		return err
	}
	// The placeholder of a secret is not JSON, that of a zone is no key of the user's map, and other pools are not that large.
	guessed := b.revealed || b.listed || ReadsZone(text)
	if guessed && (len(data.structured) > 0 || Newer(text)) {
		return nil
	}
	return err
}

// CheckText is Check for a workflow's template, whose parameters and outputs are placeholders.
func (s *Budget) CheckText(text string, dot Run, output Outputs) error {
	_, err := checkRun(s.Text, text, dot, output)
	return err
}

// CheckManifest is CheckText for ManifestPieces. It returns no pieces if the template cannot be rendered with placeholders.
func (s *Budget) CheckManifest(text string, dot Run, output Outputs) ([]Piece, error) {
	return checkRun(s.ManifestPieces, text, dot, output)
}

func checkRun[T any](render func(string, Run, Outputs) (T, error), text string, dot Run, output Outputs) (T, error) {
	var unknown error
	result, err := render(text, dot, func(step string) (string, error) {
		value, err := output(step)
		unknown = err
		return value, err
	})
	guessed := strings.Contains(text, "output") || strings.Contains(text, ".Params") || strings.Contains(text, ".Machine")
	// A manifest with other programs' actions does not parse as a whole, so Newer cannot tell.
	if err != nil && unknown == nil && guessed && (Newer(text) || !parses(text)) && !certain(err) {
		return result, nil
	}
	return result, err
}

// certain reports whether an error would occur with any value in the place of a placeholder.
func certain(err error) bool {
	var executing template.ExecError
	if !errors.As(err, &executing) || errors.Is(err, errArguments) {
		return true
	}
	where, why, _ := strings.Cut(err.Error(), ">: ")
	named := strings.Contains(where, ".Vars.") || strings.Contains(where, ".Params.")
	return named && strings.HasPrefix(why, "map has no entry") ||
		strings.Contains(executing.Error(), "in type tmpl.") || strings.HasPrefix(why, "wrong number of args")
}
