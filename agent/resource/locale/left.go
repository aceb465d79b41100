package locale

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// notePath stores the machine's original locale file.
const notePath = conffile.StateDir + "/locale.json"

// left gives the machine its own LANG back. The locale that was generated stays: others may use it by now.
type left struct{ host *host.Host }

// Name implements converge.Resource.
func (l *left) Name() string { return "locale/LANG" }

// Check implements converge.Resource.
func (l *left) Check(context.Context) (converge.Diff, error) {
	was, err := conffile.Remembered(l.host, notePath)
	if err != nil || len(was) == 0 {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: was[0].Path + ": no locale is listed any more: the original is restored"}, nil
}

// Apply implements converge.Resource.
func (l *left) Apply(context.Context) error {
	was, err := conffile.Remembered(l.host, notePath)
	if err != nil {
		return err
	}
	for _, before := range was {
		lang, _ := split(before.Content)
		f, err := edited(l.host, before.Path, lang)
		if err != nil {
			return err
		}
		f.Absent = before.Absent && len(f.Content) == 0
		if err := conffile.Apply(l.host, &f); err != nil {
			return err
		}
	}
	return conffile.Remove(l.host, notePath)
}

// split parts the lines that set LANG from the others.
func split(content []byte) (lang, others string) {
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSuffix(line, "\n") + "\n"
		if strings.HasPrefix(strings.TrimSpace(line), "LANG=") {
			lang += line
		} else {
			others += line
		}
	}
	return lang, others
}

// Adopt notes that what the locale was before is not known, where an agent that kept no notes has set it.
func Adopt(s *desired.State, h *host.Host) error {
	if s == nil || s.Pool.GetLocale() == "" {
		return nil
	}
	if d, err := New(s, h)[0].Check(context.Background()); err != nil || !d.Empty() {
		return err
	}
	return conffile.Remember(h, notePath)
}
