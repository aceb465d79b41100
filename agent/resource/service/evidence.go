package service

import (
	"context"
	"maps"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/observe"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
)

const (
	// complaintWithin is how long a program has to log an error after it has read its files.
	complaintWithin = time.Second
	maxComplaint    = 160
)

// complaint matches a log line that casts doubt on a reload. It is broad, because a doubt costs only a restart in the machine's turn.
var complaint = regexp.MustCompile(`(?i)\b(errors?|exception|emerg|alert|crit(ical)?|fatal|fail(s|ed|ure)?|cannot|can't|could not|couldn't|` +
	`unable|invalid|unknown|denied|ignor(ed|ing))\b`)

// witness watches a reload for signs that it has taken effect, without knowing the program. There are two:
//
//   - New processes have taken the place of all that accepted connections.
//   - The changed files were opened, a process of the service has read as many bytes, and nothing has logged an error. This does not
//     count for a program with workers, because its master reads the files before it decides whether to use them.
//
// A unit without processes has done its work when its reload command ends, so it is enough that the files were opened.
type witness struct {
	service *service
	// units are the running units that the reload reaches, by name.
	units     map[string]host.Detail
	since     time.Time
	files     []string
	processes *observe.Processes
	opens     *observe.Opens
}

// newWitness begins to watch before the unit d is reloaded with the changed files. The caller must close opens.
func (s *service) newWitness(ctx context.Context, d host.Detail, files []string) (*witness, error) {
	w := &witness{service: s, units: map[string]host.Detail{s.want.Name: d}, since: time.Now(), files: files}
	groups := []string{d.Group}
	for _, name := range d.ReloadsToo {
		part, err := s.host.Units.Inspect(ctx, name)
		if err != nil {
			return nil, err
		}
		if part.Runs() {
			w.units[name], groups = part, append(groups, part.Group)
		}
	}
	w.processes, w.opens = observe.Groups(s.host, groups), observe.Files(s.host, files)
	return w, nil
}

// doubt waits up to confirmWithin for a sign that the reload has taken effect. It returns "" if there is one, and otherwise what it saw.
func (w *witness) doubt(ctx context.Context) string {
	if w.processes.None() {
		return w.unread()
	}
	for deadline := time.Now().Add(confirmWithin); ; {
		times.Sleep(ctx, confirmPause)
		if w.processes.Replaced() {
			return ""
		}
		doubt := "its workers were not replaced"
		if !w.processes.HaveWorkers() {
			doubt = w.unread()
		}
		if doubt != "" && time.Now().Before(deadline) && ctx.Err() == nil {
			continue
		}
		times.Sleep(ctx, complaintWithin)
		if line := w.complaint(ctx); line != "" && !w.processes.Replaced() {
			return "it logged: " + line
		}
		return doubt
	}
}

// unread says which of the changed files the service does not seem to have read, or returns "".
func (w *witness) unread() string {
	largest := int64(1)
	for _, file := range w.files {
		// A program needs only some of the files of a certificate.
		alike := pki.ServiceFiles(path.Dir(file))
		if !slices.Contains(alike, file) {
			alike, largest = []string{file}, max(largest, w.opens.Size(file))
		}
		if !slices.ContainsFunc(alike, w.opens.Opened) {
			return "it did not open " + file
		}
	}
	// The kernel does not tell a container who has opened a file. It may have been a reload command that only tests it.
	if !w.processes.None() && !w.processes.HaveRead(largest) {
		return "its processes did not read " + text.Few(w.files)
	}
	return ""
}

// complaint returns the first line that looks like an error in the units' journals and log files since the reload, or "".
func (w *witness) complaint(ctx context.Context) string {
	lines := w.processes.Logged()
	for _, name := range slices.Sorted(maps.Keys(w.units)) {
		lines = append(lines, w.service.vitals.ExplainReload(ctx, name, w.units[name], w.since).Evidence...)
	}
	if i := slices.IndexFunc(lines, complaint.MatchString); i >= 0 {
		return text.Clip(w.service.host.Masks().Replace(lines[i]), maxComplaint)
	}
	return ""
}
