package notify

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// Format names the kind of message that a target gets.
type Format string

// The formats. Those of webhooks can precede the scheme of a URL, as in teams+https://.
const (
	JSON       Format = "json"
	Slack      Format = "slack"
	Teams      Format = "teams"
	GoogleChat Format = "googlechat"
	Discord    Format = "discord"
	Mattermost Format = "mattermost"
	SMTP       Format = "smtp"
	Sendmail   Format = "sendmail"
)

// Target receives notices.
type Target interface {
	// Send makes one attempt. An error of the kind Invalid means that another one would fail too.
	Send(ctx context.Context, n Notice) error
	// String names the target without its credentials. The name does not contain ": ".
	String() string
	// Describe returns the target's format and, if something on this host is likely to keep it from working, what to do about that.
	Describe() (format Format, obstacle string)
}

// Parse parses the values of --notify. Each recipient of a mail becomes a separate target, so that a wrong address does not affect the
// others. Errors do not quote the texts, which may contain secrets.
func Parse(texts ...string) ([]Target, error) {
	var all []Target
	for i, text := range texts {
		targets, err := parse(text)
		if err != nil {
			return nil, errs.New(errs.Invalid, "invalid notification target %d: %w", i+1, err).WithHint("%s", errs.HintOf(err))
		}
		all = append(all, targets...)
	}
	return withUniqueNames(all), nil
}

func parse(text string) ([]Target, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil:
	case u.Scheme == "mailto":
		return parseMailto(u)
	case u.Hostname() == "":
	case u.Scheme == "smtp", u.Scheme == "smtps":
		return parseSMTP(u)
	case u.Scheme == "http", u.Scheme == "https":
		return newWebhook(u, formatOf(u))
	case strings.HasSuffix(u.Scheme, "+http"), strings.HasSuffix(u.Scheme, "+https"):
		plus := strings.LastIndexByte(u.Scheme, '+')
		format := Format(u.Scheme[:plus])
		u.Scheme = u.Scheme[plus+1:]
		return newWebhook(u, format)
	}
	return nil, errs.New(errs.Invalid, "it is not a URL of a known kind").
		WithHint("give https://HOST/PATH, smtp://HOST?from=ADDRESS&to=ADDRESS or mailto:ADDRESS")
}

// withUniqueNames numbers targets whose name repeats, such as two channels of one chat service. A [Notifier] records deliveries by name,
// and would otherwise skip a notice that only the other target has received.
func withUniqueNames(targets []Target) (distinct []Target) {
	seen := map[string]int{}
	for _, t := range targets {
		name := t.String()
		if seen[name]++; seen[name] > 1 {
			t = numbered{t, seen[name]}
		}
		distinct = append(distinct, t)
	}
	return distinct
}

type numbered struct {
	Target
	n int
}

func (t numbered) String() string { return fmt.Sprintf("%s (%d)", t.Target, t.n) }
