package locale

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// savedLocalePath stores the machine's original locale file.
const savedLocalePath = conffile.StateDir + "/locale.json"

// langRestorer is the resource that restores the original LANG once the manifest sets no locale. The generated locale stays, because it may
// be in use.
type langRestorer struct{ host *host.Host }

// Name implements converge.Resource.
func (l *langRestorer) Name() string { return "locale/LANG" }

// Traits implements converge.Resource.
func (*langRestorer) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (l *langRestorer) Check(context.Context) (converge.Change, error) {
	was, err := conffile.Remembered(l.host, savedLocalePath)
	if err != nil || len(was) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{Diff: was[0].Path + ": no locale is listed any more: the original is restored"}, nil
}

// Apply implements converge.Resource.
func (l *langRestorer) Apply(context.Context) error {
	was, err := conffile.Remembered(l.host, savedLocalePath)
	if err != nil {
		return err
	}
	for _, before := range was {
		lang, _ := splitLang(before.Content)
		f, err := withLang(l.host, before.Path, lang)
		if err != nil {
			return err
		}
		f.Absent = before.Absent && len(f.Content) == 0
		if err := conffile.Apply(l.host, &f); err != nil {
			return err
		}
	}
	return conffile.Remove(l.host, savedLocalePath)
}

// splitLang separates the lines that set LANG from the others.
func splitLang(content []byte) (lang, others string) {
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

// Adopt handles an upgrade from an agent that set the locale without saving the original files. If the locale of s is already in
// effect, it saves an empty list of originals, so that the agent's own setting is not later mistaken for the original.
func Adopt(s *desired.State, h *host.Host) error {
	if s == nil || s.Pool.GetLocale() == "" {
		return nil
	}
	if d, err := New(s, h)[0].Check(context.Background()); err != nil || !d.Empty() {
		return err
	}
	return conffile.Remember(h, savedLocalePath)
}
