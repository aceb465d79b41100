package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

func mustParseTarget(t *testing.T, text string) Target {
	t.Helper()
	targets, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return targets[0]
}

// Each URL maps to the format and name of its targets, or to "" if it must be rejected. Neither names nor errors may contain the
// secret.
func TestParse(t *testing.T) {
	const mail = "?from=a@x.org&to=b@x.org"
	for text, want := range map[string]string{
		"https://chat.example.org/hooks/secret":              "json https://chat.example.org",
		"https://chat.googleapis.com/v1/spaces?token=secret": "googlechat https://chat.googleapis.com",
		"https://a.environment.api.powerplatform.com/secret": "teams https://a.environment.api.powerplatform.com",
		"https://hooks.slack.com/services/secret":            "slack https://hooks.slack.com",
		"https://discord.com/api/webhooks/1/secret":          "discord https://discord.com",
		"https://discord.com/api/webhooks/1/secret/slack":    "slack https://discord.com",
		"https://notdiscord.com/secret":                      "json https://notdiscord.com",
		"json+https://a.logic.azure.com/secret":              "json https://a.logic.azure.com",
		"mattermost+http://chat/secret":                      "mattermost http://chat",
		"mailto:ops@example.org":                             "sendmail mailto:ops@example.org",
		"smtp://me@x.org@mx" + mail + ",c+d@x.org":           "smtp b@x.org via mx:587, smtp c+d@x.org via mx:587",
		"smtps://mx" + mail:                                  "smtp b@x.org via mx:465",

		"ftp://x": "", "https://": "", "mailto:": "", "ops@example.org": "", "%secret": "", "irc+https://x/secret": "",
		"smtp://me:secret@mx" + mail: "", "smtp://mx" + mail + "&password=secret": "", "smtp://me@mx" + mail + "&tls=none": "",
		"smtp://mx?to=b@x.org": "", "smtp://mx?from=a@x.org": "", "smtp://mx" + mail + "&tls=maybe": "",
	} {
		targets, err := Parse(text)
		var got []string
		for _, target := range targets {
			format, _ := target.Describe()
			got = append(got, fmt.Sprint(format, " ", target))
		}
		if strings.Join(got, ", ") != want || (err == nil) != (want != "") || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}

// Safeguard: Mail to another host requires STARTTLS unless that is waived.
func TestMailIsEncryptedUnlessLocalOrWaived(t *testing.T) {
	for text, want := range map[string]bool{"mx?": true, "mx?tls=none&": false, "[::1]?": false, "localhost?tls=required&": true} {
		if got := mustParseTarget(t, "smtp://"+text+"from=a@x.org&to=b@x.org").(relay).startTLS; got != want {
			t.Errorf("%s: STARTTLS is %t, want %t", text, got, want)
		}
	}
}

// Safeguard: Quoted text in a notification cannot mention a whole channel.
func TestChatMessagesKeepTextInert(t *testing.T) {
	n := Notice{Cluster: "c", Subject: "s", Message: "``` <!channel> <users/all>", URL: "https://s1/runs/a-1"}
	const block = "\"```\\nc: ''' <\u200b!channel> <\u200busers/all>\\n```\\nhttps://s1/runs/a-1\""
	for format, want := range map[Format]string{
		GoogleChat: `{"text":` + block + "}\n", Mattermost: `{"text":` + block + "}\n",
		Discord: `{"allowed_mentions":{"parse":[]},"content":` + block,
		Slack:   `{"mrkdwn":false,"text":"c: ` + "```" + ` &lt;!channel&gt; &lt;users/all&gt;\nhttps://s1/runs/a-1"`,
		Teams:   `<users/all>","type":"TextRun"}`,
	} {
		if got := string(webhook{u: &url.URL{}, format: format}.encode(n)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s in it", format, got, want)
		}
	}
}

func FuzzChatMessagesFitAndKeepBothEnds(f *testing.F) {
	f.Add("é<\n", 20000)
	f.Add("\x00`\xff", 900)
	f.Fuzz(func(t *testing.T, filler string, count int) {
		n := Notice{Subject: "s", Message: "first" + strings.Repeat(filler[:min(len(filler), 8)], max(0, count%30000)) + "last"}
		for _, format := range []Format{Slack, Teams, GoogleChat, Discord, Mattermost} {
			c, _ := chatOf(format)
			got := string(c.encode(n))
			if len(got) > c.limit || !json.Valid([]byte(got)) || !strings.Contains(got, "first") || !strings.Contains(got, "last") {
				t.Errorf("%s: %d bytes: %.200s", format, len(got), got)
			}
		}
	})
}

// Safeguard: Errors omit the credentials of a notification's target.
func TestRefusalIsQuotedWithoutCredentialsAndNotRepeated(t *testing.T) {
	calls := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		http.Error(w, "Unknown name\nat "+r.URL.String()+" with "+r.FormValue("token"), http.StatusBadRequest)
	}))
	defer server.Close()
	err := deliver(t.Context(), mustParseTarget(t, server.URL+"/secret?token=secret-secret"), notice)
	if calls != 1 || !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "Unknown name at") || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v after %d calls, want one call and Invalid without the secret", err, calls)
	}
}

// throttling answers 429 once.
type throttling struct{ calls int }

func (s *throttling) RoundTrip(*http.Request) (*http.Response, error) {
	answer := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Retry-After": {"90"}}, Body: io.NopCloser(strings.NewReader(""))}
	if s.calls++; s.calls == 1 {
		answer.StatusCode = http.StatusTooManyRequests
	}
	return answer, nil
}

func TestRetryAfterIsHonoured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hook, start := mustParseTarget(t, "https://chat.example.org/x").(webhook), time.Now()
		hook.client.Transport = &throttling{}
		if err := deliver(context.Background(), hook, notice); err != nil || time.Since(start) != 90*time.Second {
			t.Errorf("got %v after %s, want success after 90s", err, time.Since(start))
		}
	})
}

func TestLogicAppGetsTheFieldsBesideTheCard(t *testing.T) {
	u := &url.URL{Host: "a.logic.azure.com"}
	got := string(webhook{u: u, format: formatOf(u)}.encode(Notice{Pool: "web", State: "halted"}))
	for _, want := range []string{`"pool":"web"`, `"state":"halted"`, `"type":"message"`, `"AdaptiveCard"`} {
		if !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", got, want)
		}
	}
}
