package effect

import (
	"context"
	"regexp"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var (
	cronVariable = regexp.MustCompile(`^[^\s=]+\s*=`)
	// cronJob yields the schedule, the account and the command of a job.
	cronJob = regexp.MustCompile(`^(@[a-z]+|[^@\s]\S*(?:\s+\S+){4})\s+(\S+)\s+(\S.*)$`)
	// cronNumber matches a number in a schedule, other than a step.
	cronNumber = regexp.MustCompile(`(?:^|[,-])(\d+)`)
	// cronCommand matches a command up to its first percent sign that is not escaped. The rest becomes its input.
	cronCommand = regexp.MustCompile(`^((?:[^%\\]|\\.)*)%`)
)

// checkCronTable reads a table as crontab(5) describes it, because cron has no way to check one. Debian's cron drops a whole table
// because of one line.
func (e *examiner) checkCronTable(_ context.Context, f *agentv1.File) {
	db, err := accounts.NewReader(e.Host).Load()
	if err != nil {
		e.err = err
		return
	}
	// Only local accounts are known here.
	hasDirectory := regexp.MustCompile(`(?m)^passwd:.*\b(sss|ldap|winbind|nis)\b`).MatchString(e.read("/etc/nsswitch.conf"))
	isAccount := func(name string) bool {
		_, known := db.User(name)
		return known || hasDirectory && !strings.Contains(name, "/")
	}
	number := 0
	for line := range strings.Lines(e.read(f.Path)) {
		number++
		if why := cronFault(line, isAccount); why != nil {
			e.add(why.remedy, "cron cannot run line %d of %s: %s", number, f.Path, why.found)
			return
		}
	}
}

func cronFault(line string, isAccount func(string) bool) *fault {
	text := strings.TrimSpace(line)
	if text == "" || text[0] == '#' {
		return nil
	}
	if !strings.HasSuffix(line, "\n") {
		return &fault{"it has no newline", "end the file with a newline, as content: | does"}
	}
	job := cronJob.FindStringSubmatch(text)
	switch {
	case cronVariable.MatchString(text):
	case job == nil || !isAccount(job[2]):
		return &fault{"no account follows its schedule", "put an account that exists, such as root, between the schedule and the command"}
	case !isInRange(strings.Fields(job[1])):
		return &fault{"a number in its schedule is out of range", "give the minute, hour, day, month and day of the week, in this order"}
	case isCutShort(job[3]):
		return &fault{"a percent sign ends its command too early", `write \% instead`}
	}
	return nil
}

func isInRange(schedule []string) bool {
	limits := [][2]int{{0, 59}, {0, 23}, {1, 31}, {1, 12}, {0, 7}}
	for i, field := range schedule {
		for _, match := range cronNumber.FindAllStringSubmatch(field, -1) {
			if n, err := strconv.Atoi(match[1]); err != nil || n < limits[i][0] || n > limits[i][1] {
				return false
			}
		}
	}
	return true
}

// isCutShort reports whether cron would end a command inside a substitution, as in $(date +%F).
func isCutShort(command string) bool {
	match := cronCommand.FindStringSubmatch(command)
	if match == nil || strings.Contains(match[1], " #") {
		return false
	}
	return strings.Count(match[1], "$(") > strings.Count(match[1], ")") || strings.Count(match[1], "`")%2 == 1
}
