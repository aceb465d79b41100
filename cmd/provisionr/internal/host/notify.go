package host

import (
	"os"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/monitoring/notify"
)

// notifyVariable is the environment variable that lists notification targets, separated by spaces.
const notifyVariable = "PROVISIONR_NOTIFY"

// directTargets returns the notification targets of the command line and the environment.
func (f *serverFlags) directTargets() []string {
	return slices.Concat(f.notify, strings.Fields(os.Getenv(notifyVariable)))
}

// notifyTargets returns all notification targets, and checks them.
func (f *serverFlags) notifyTargets() ([]string, error) {
	targets := f.directTargets()
	for _, path := range f.notifyFiles {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, errs.New(errs.Invalid, "--notify-file: %w", err).WithHint("give a file that the server's user can read")
		}
		for line := range strings.Lines(string(content)) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				targets = append(targets, line)
			}
		}
	}
	_, err := notify.Parse(targets...)
	return targets, err
}
