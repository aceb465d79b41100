package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/mail"
	"net/url"
	"os/exec"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// Parse parses a target: an http or https URL to POST to, or mailto:ADDRESS, which uses sendmail(8) on the server's host.
func Parse(text string) (Target, error) {
	u, err := url.Parse(text)
	if err == nil {
		switch u.Scheme {
		case "http", "https":
			if u.Host != "" {
				return webhook{u: u, client: &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}, nil
			}
		case "mailto":
			if to, err := mail.ParseAddress(u.Opaque); err == nil {
				return mailbox{to: to.Address, sendmail: "sendmail"}, nil
			}
		}
	}
	// The text may hold a secret.
	return nil, errs.New(errs.Invalid, "invalid notification target").WithHint("give https://HOST/PATH or mailto:NAME@DOMAIN")
}

// Distinguish numbers targets whose name repeats, such as two channels of one chat service. A [Notifier] records deliveries by name,
// and would otherwise skip a notice that only the other target has received.
func Distinguish(targets []Target) (distinct []Target) {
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

// webhook posts JSON. Chat services show its field text; the others are for programs.
type webhook struct {
	u      *url.URL
	client *http.Client
}

// String omits the path, which is the credential in many chat services.
func (w webhook) String() string { return w.u.Scheme + "://" + w.u.Host }

type body struct {
	Text       string   `json:"text"`
	Cluster    string   `json:"cluster"`
	Pool       string   `json:"pool"`
	Generation uint64   `json:"generation"`
	State      string   `json:"state"`
	Reason     string   `json:"reason"`
	Next       string   `json:"next"`
	Commands   []string `json:"commands"`
}

func (w webhook) Send(ctx context.Context, n Notice) error {
	b := body{Text: n.Text(), Cluster: n.Cluster, Pool: n.Pool, Generation: n.Generation, State: n.State, Reason: n.Reason, Next: n.Next, Commands: []string{}}
	for _, r := range n.Remedies {
		b.Commands = append(b.Commands, r.GetCommand())
	}
	data, err := json.Marshal(b)
	if err != nil {
		return errs.New(errs.Internal, "cannot encode a notice: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.u.String(), bytes.NewReader(data))
	if err != nil {
		return errs.New(errs.Invalid, "cannot call %s", w)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := w.client.Do(req)
	if err != nil {
		if inner, ok := err.(*url.Error); ok {
			err = inner.Err // The outer one has the whole URL.
		}
		return errs.New(errs.Unavailable, "cannot call %s: %w", w, err)
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // So that the connection can be used again.
	if resp.StatusCode/100 != 2 {
		return errs.New(errs.Unavailable, "%s answered %s", w, resp.Status)
	}
	return nil
}

// mailbox sends mail through the host's sendmail.
type mailbox struct{ to, sendmail string }

func (m mailbox) String() string { return "mailto:" + m.to }

func (m mailbox) Send(ctx context.Context, n Notice) error {
	message := "To: " + m.to + "\r\nSubject: " + mime.QEncoding.Encode("utf-8", cmp.Or(n.Subject, "pool "+n.Pool+" is "+n.State)) +
		"\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\nAuto-Submitted: auto-generated\r\n\r\n" + strings.ReplaceAll(n.Text(), "\n", "\r\n")
	cmd := exec.CommandContext(ctx, m.sendmail, "-i", "--", m.to)
	cmd.Stdin = strings.NewReader(message)
	if out, err := cmd.CombinedOutput(); err != nil {
		return errs.New(errs.Unavailable, "sendmail did not accept the mail to %s: %w: %s", m.to, err, bytes.TrimSpace(out))
	}
	return nil
}
