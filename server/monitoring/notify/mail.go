package notify

import (
	"bytes"
	"context"
	"net/mail"
	"net/url"
	"os"
	"os/exec"
	"time"

	gomail "github.com/wneessen/go-mail"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

// maxSubject bounds the subject of a mail, in bytes.
const maxSubject = 200

// compose returns a notice as a mail that has no sender yet.
func compose(n Notice, to string) (*gomail.Msg, error) {
	m := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	m.Subject(text.Clip(oneLine(n.subject()), maxSubject))
	m.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no automatic replies.
	m.SetBodyString(gomail.TypeTextPlain, n.Text())
	return m, m.To(to)
}

// parseRecipients parses addresses that are separated by commas.
func parseRecipients(list string) (addresses []string, _ error) {
	parsed, err := mail.ParseAddressList(list)
	if err != nil || len(parsed) == 0 {
		return nil, errs.New(errs.Invalid, "it has no valid recipients").WithHint("give NAME@DOMAIN, or several with commas between them")
	}
	for _, a := range parsed {
		addresses = append(addresses, a.Address)
	}
	return addresses, nil
}

// mailbox sends mail through the host's sendmail(8).
type mailbox struct{ to, sendmail string }

func parseMailto(u *url.URL) (targets []Target, _ error) {
	recipients, err := parseRecipients(u.Opaque)
	for _, to := range recipients {
		targets = append(targets, mailbox{to: to, sendmail: "sendmail"})
	}
	return targets, err
}

func (m mailbox) String() string { return "mailto:" + m.to }

// Describe returns the format, and an explanation if sendmail is missing or cannot gain the privileges that it needs.
func (m mailbox) Describe() (Format, string) {
	instead := "use --notify 'smtp://localhost?from=ADDRESS&to=" + m.to + "', or another mail server in place of localhost"
	if _, err := exec.LookPath(m.sendmail); err != nil {
		return Sendmail, "there is no sendmail in the server's PATH; " + instead
	}
	status, _ := os.ReadFile("/proc/self/status") // Without it, nothing is known to be wrong.
	if os.Geteuid() != 0 && bytes.Contains(status, []byte("NoNewPrivs:\t1")) {
		return Sendmail, "the sendmail of Postfix or Exim needs privileges that NoNewPrivileges in the server's unit denies it; " + instead
	}
	return Sendmail, ""
}

func (m mailbox) Send(ctx context.Context, n Notice) error {
	var message bytes.Buffer
	composed, err := compose(n, m.to)
	if err == nil {
		_, err = composed.WriteTo(&message)
	}
	if err != nil {
		return errs.New(errs.Invalid, "cannot write a mail to %s: %w", m.to, err)
	}
	cmd := exec.CommandContext(ctx, m.sendmail, "-i", "--", m.to)
	// Postfix's postdrop outlives sendmail, and keeps its output open, if it may not write to the queue.
	cmd.Stdin, cmd.WaitDelay = &message, time.Second
	if out, err := cmd.CombinedOutput(); err != nil && (cmd.ProcessState == nil || !cmd.ProcessState.Success()) {
		return errs.New(errs.Unavailable, "sendmail did not accept the mail to %s: %s", m.to, text.Clip(oneLine(err.Error()+" "+string(out)), maxRefusal))
	}
	return nil
}
