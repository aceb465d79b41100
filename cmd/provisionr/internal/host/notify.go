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
	if slices.ContainsFunc(f.notify, isWebhook) {
		return nil, errs.New(errs.Invalid, "--notify: a webhook's URL is a credential, and every user of this host can read a command line").
			WithHint("put the URL in a file and pass --notify-file, or set %s; replace a URL that has been on a command line", notifyVariable)
	}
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

// isWebhook reports whether a target is an HTTP URL, with or without a format such as slack+ before it.
func isWebhook(target string) bool {
	scheme, _, _ := strings.Cut(strings.ToLower(target), ":")
	return strings.HasSuffix(scheme, "http") || strings.HasSuffix(scheme, "https")
}
