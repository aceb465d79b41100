package console

import (
	"cmp"
	"context"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/provisionr/provisionr/internal/api/journal"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/job"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text/moment"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

const (
	// logLines is the number of past entries on a page.
	logLines = 300
	// allUnits is the value of the parameter unit that selects the whole journal.
	allUnits = "all"
	// maxFilter bounds the text to search for, in bytes.
	maxFilter = 1 << 10
	// timeLayout formats a time with the journal's precision of microseconds.
	timeLayout = "2006-01-02 15:04:05.999999"
)

// unitName matches a unit's name (systemd.unit(5)) or a glob pattern.
var unitName = regexp.MustCompile(`^[\w:.@\\*?\[\]-]{1,255}$`)

type logsView struct {
	Unit, Query, Since, Until string
	Choices                   []unitChoice
	// Many is true for the logs of a pool, where each line shows its machine's name.
	Many  bool
	Lines []logLine
	// Problems explain why the logs of some machines are missing.
	Problems []string
	// Empty is true if a machine has answered, and there are no lines.
	Empty bool
	// Unknown is true if no unit has the requested name. Meant then links to a unit with a similar name.
	Unknown bool
	Meant   link
	// Earlier is the URL of the lines before these, and Latest that of the newest ones.
	Earlier, Latest string
	// Follow is the URL from which logs.js streams new lines. It is empty if the time range has an end.
	Follow string
	// Instead links to the logs of the individual machines, if the pool has too many to show together.
	Instead lists.Paged[link]
}

type unitChoice struct {
	link
	// Unit is the value of the URL parameter "unit".
	Unit string
}

// logLine is an entry for the template and for logs.js.
type logLine struct {
	// At is the position after the entry, or empty if it has none.
	At      string `json:"at"`
	Time    string `json:"time"`
	Machine string `json:"machine"`
	Source  string `json:"source"`
	Text    string `json:"text"`
	Class   string `json:"class"`

	time time.Time
}

func lineOf(m *provisionrv1.Machine, e journal.Entry) logLine {
	l := logLine{Time: e.Time.Format("2006-01-02 15:04:05.000"), Machine: findings.Name(m), Source: e.Source, Text: e.Message, time: e.Time}
	if e.Cursor != "" {
		l.At = position(m, e.Cursor)
	}
	if e.Priority <= journal.Error {
		l.Class = "error"
	} else if e.Priority == journal.Warning {
		l.Class = "stderr"
	}
	return l
}

// position returns "MACHINE-ID CURSOR", the point from which to continue reading a machine's journal. An empty cursor means that no
// entry has matched so far.
func position(m *provisionrv1.Machine, cursor string) string { return nameOf(m) + " " + cursor }

func poolLogs(ctx context.Context, r *request, pool *provisionrv1.Pool, p *page) error {
	_, machines, err := machinesOfPool(ctx, r)
	if err != nil {
		return err
	}
	return r.fillLogs(ctx, p, pool, "pool/"+nameOf(pool), machines)
}

func machineLogs(ctx context.Context, r *request, m *provisionrv1.Machine, p *page) error {
	pool, err := r.getPool(ctx, m.GetSpec().GetPool())
	if err != nil {
		return err
	}
	return r.fillLogs(ctx, p, pool, r.targetName(ctx, m), []*provisionrv1.Machine{m})
}

// mayExec returns an error unless the caller may run commands in the pool, which reading logs also requires. The API checks this again
// for each call.
func (r *request) mayExec(pool string) error {
	if !r.may(provisionrv1.MachineService_Exec_FullMethodName, pool) {
		return errs.New(errs.Denied, "your role does not allow reading logs or running commands").WithHint("ask an admin for the role operator")
	}
	return nil
}

// fillLogs sets p to the logs page for the given machines of a pool. selector names them in the equivalent CLI command.
func (r *request) fillLogs(ctx context.Context, p *page, pool *provisionrv1.Pool, selector string, machines []*provisionrv1.Machine) error {
	if err := r.mayExec(nameOf(pool)); err != nil {
		return err
	}
	v := &logsView{
		Unit: journal.Short(strings.TrimSpace(r.FormValue("unit"))), Query: r.FormValue("q"), Since: r.FormValue("since"), Until: r.FormValue("until"),
		Choices: r.unitChoices(pool), Many: strings.HasPrefix(selector, "pool/"),
	}
	p.view, p.Data = "logs", v
	p.Refresh = refresh{}
	q, err := r.logQuery(pool)
	if err != nil {
		p.Error, p.status = err, errs.KindOf(err).HTTPStatus()
		return nil
	}
	p.Command = v.command(selector, q)
	machines = lists.Filter(machines, isRunning)
	if p.Error = tooManyToFollow(machines); p.Error != nil {
		var links []link
		for _, m := range lists.FirstIf(machines, func(m *provisionrv1.Machine) bool { return findings.FailureOf(m) != nil }) {
			links = append(links, link{Text: findings.Name(m), URL: "/machines/" + nameOf(m) + "/logs" + r.logsWith("page", "")})
		}
		v.Instead = lists.Paginate(r.URL, "page", links)
		return nil
	}
	positions, answered := r.readLogs(ctx, v, q, machines)
	if len(v.Lines) >= logLines {
		v.Lines = v.Lines[len(v.Lines)-logLines:]
		v.Earlier = r.logsWith("until", v.Lines[0].time.Add(-time.Microsecond).Format(timeLayout))
	}
	v.Empty = len(v.Lines) == 0 && answered != nil
	if v.Empty && v.Unit != "" && v.Unit != allUnits {
		v.Meant.Text, v.Unknown = r.journalOf(answered).Unknown(ctx, v.Unit, unitsOf(pool)...)
		v.Meant.URL = r.logsWith("unit", v.Meant.Text)
	}
	if !q.Until.IsZero() {
		v.Latest = r.logsWith("until", "")
	} else {
		query := url.Values{"unit": {r.FormValue("unit")}, "q": {v.Query}, "since": {v.Since}, "at": positions}
		v.Follow = r.URL.EscapedPath() + ".jsonl?" + query.Encode()
	}
	return nil
}

// isRunning reports whether the API includes a machine when it runs a command on its pool.
func isRunning(m *provisionrv1.Machine) bool {
	phase := m.GetStatus().GetPhase()
	return phase > provisionrv1.Phase_PHASE_LAUNCHING && phase != provisionrv1.Phase_PHASE_GONE
}

func tooManyToFollow(machines []*provisionrv1.Machine) error {
	if len(machines) > journal.MaxFollowed {
		return errs.New(errs.Invalid, "cannot follow the logs of %d machines: the limit is %d", len(machines), journal.MaxFollowed).
			WithHint("choose one machine, or search all of them with the command at the foot of this page")
	}
	return nil
}

// logsWith returns the query of this page with one parameter changed.
func (r *request) logsWith(name, value string) string {
	return "?" + lists.QueryWith(r.URL, name, value).Encode()
}

// servicesOf returns the services that a pool runs.
func servicesOf(pool *provisionrv1.Pool) (names []string) {
	for _, s := range pool.GetSpec().GetServices() {
		if name := journal.Short(s.GetName()); s.GetState() != "stopped" && !strings.HasSuffix(name, "@") {
			names = append(names, name)
		}
	}
	return names
}

// unitsOf returns a pool's services, and those of its timers.
func unitsOf(pool *provisionrv1.Pool) []string {
	names := servicesOf(pool)
	for _, t := range pool.GetSpec().GetTimers() {
		names = append(names, journal.Short(job.Name(t.GetName()).Service()))
	}
	return names
}

// defaultUnits returns the units to show if the URL names none.
func defaultUnits(pool *provisionrv1.Pool) []string {
	if services := servicesOf(pool); services != nil {
		return services
	}
	return []string{journal.Agent}
}

// unitChoices returns the links for choosing a unit. The link of the current unit has Primary set.
func (r *request) unitChoices(pool *provisionrv1.Pool) (choices []unitChoice) {
	current, defaults := journal.Short(strings.TrimSpace(r.FormValue("unit"))), defaultUnits(pool)
	add := func(text, unit string) {
		choices = append(choices, unitChoice{link{Text: text, URL: r.logsWith("unit", unit), Primary: unit == current}, unit})
	}
	if len(defaults) > 1 {
		add("All services", "")
	} else {
		current = cmp.Or(current, defaults[0])
	}
	for _, unit := range unitsOf(pool) {
		add(unit, unit)
	}
	add("Agent", journal.Agent)
	add("All units", allUnits)
	return choices
}

// logQuery builds a journal query from the URL parameters.
func (r *request) logQuery(pool *provisionrv1.Pool) (journal.Query, error) {
	q := journal.Query{Lines: logLines}
	switch unit := strings.TrimSpace(r.FormValue("unit")); {
	case unit == "":
		q.Units = defaultUnits(pool)
	case !unitName.MatchString(unit):
		return q, errs.New(errs.Invalid, "cannot read unit: %q is not the name of one", unit).
			WithHint("write a name such as nginx, or a pattern such as worker@*")
	case unit != allUnits:
		q.Units = []string{unit}
	}
	if search := r.FormValue("q"); len(search) > maxFilter || strings.ContainsFunc(search, unicode.IsControl) {
		return q, errs.New(errs.Invalid, "cannot read the filter: it must be one line of at most %d bytes", maxFilter)
	} else if search != "" {
		q.Grep = journal.AnyCase(search)
	}
	var errSince, errUntil error
	q.Since, errSince = r.timeParameter("since")
	q.Until, errUntil = r.timeParameter("until")
	return q, cmp.Or(errSince, errUntil)
}

// timeParameter parses a form field that contains an age or a time in UTC. It returns the zero time if the field is empty.
func (r *request) timeParameter(field string) (time.Time, error) {
	s := strings.TrimSpace(r.FormValue(field))
	if s == "" {
		return time.Time{}, nil
	}
	t, err := moment.Parse(s, time.Now().UTC())
	if err != nil {
		return t, errs.New(errs.Invalid, "cannot read %s: %w", field, err)
	}
	return t, nil
}

func (r *request) journalOf(m *provisionrv1.Machine) journal.Machine {
	return journal.Machine{API: r.machines, Name: nameOf(m)}
}

// readLogs adds the last lines of all machines to v, in chronological order. It returns the journal positions of the machines that
// responded, and a machine that responded without any entries, if there is one.
func (r *request) readLogs(
	ctx context.Context, v *logsView, q journal.Query, machines []*provisionrv1.Machine,
) (positions []string, answered *provisionrv1.Machine) {
	newestFirst, failures := make([][]logLine, len(machines)), make([]error, len(machines))
	var readers sync.WaitGroup
	for i, m := range machines {
		readers.Go(func() {
			failures[i] = r.journalOf(m).Read(ctx, q, func(entries []journal.Entry) error {
				for _, e := range lists.Head(entries, logLines-len(newestFirst[i])) {
					newestFirst[i] = append(newestFirst[i], lineOf(m, e))
				}
				return nil
			})
		})
	}
	readers.Wait()
	for i, m := range machines {
		v.Lines = append(v.Lines, lists.Reversed(newestFirst[i])...)
		if newest := slices.IndexFunc(newestFirst[i], func(l logLine) bool { return l.At != "" }); newest >= 0 {
			positions = append(positions, newestFirst[i][newest].At)
		} else if failures[i] == nil {
			positions, answered = append(positions, position(m, "")), m
		}
		if failures[i] != nil {
			v.Problems = append(v.Problems, findings.Name(m)+": "+failures[i].Error())
		}
	}
	if len(machines) == 0 {
		v.Problems = []string{noMachineRuns}
	}
	slices.SortStableFunc(v.Lines, func(a, b logLine) int { return a.time.Compare(b.time) })
	return positions, answered
}

const noMachineRuns = "No machine is running."

// command returns the CLI command that shows the same lines.
func (v *logsView) command(selector string, q journal.Query) string {
	args := append([]string{selector}, q.Units...)
	if q.Units == nil {
		args = append(args, "--all")
	}
	exact := func(written string, t time.Time) string { // The CLI would read a time without a zone as local.
		if strings.ContainsAny(written, "-:") {
			return t.UTC().Format(time.RFC3339Nano)
		}
		return written
	}
	for _, flag := range [][2]string{{"--grep", q.Grep}, {"--since", exact(v.Since, q.Since)}, {"--until", exact(v.Until, q.Until)}} {
		if flag[1] != "" {
			args = append(args, flag[:]...)
		}
	}
	return command("logs", args...)
}
