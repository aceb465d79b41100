//go:build machine

package notify

//test:run long

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// mailServer starts Debian's python3-aiosmtpd, and returns its address, the file of its certificate and the mails that it gets.
func mailServer(t *testing.T, mode, mechanism string) (address, caFile string, mails *json.Decoder) {
	donor := httptest.NewTLSServer(nil) // Its certificate is valid for 127.0.0.1.
	donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	caFile = filepath.Join(t.TempDir(), "server.pem")
	data := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw})
	if err := os.WriteFile(caFile, append(data, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-I", "testdata/smtpd.py", mode, mechanism, caFile)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	mails, port := json.NewDecoder(out), 0
	if err := mails.Decode(&port); err != nil {
		t.Fatalf("the mail server did not start; install python3-aiosmtpd: %v", err)
	}
	return fmt.Sprint("127.0.0.1:", port), caFile, mails
}

func TestMailArrivesWhole(t *testing.T) {
	t.Setenv(passwordVariable, "hunter2")
	n := Notice{Cluster: "c", Subject: strings.Repeat("Größe ", 20) + "\r\nBcc: x@example.org", Message: strings.Repeat("ü", 2000) + "\n.\nend"}
	for _, c := range []struct{ mode, mechanism, url string }{
		{"plain", "PLAIN", "smtp://%s?"},
		{"starttls", "PLAIN", "smtp://me@example.org@%s?tls=required&"},
		{"starttls", "LOGIN", "smtp://me@example.org@%s?tls=required&"},
		{"smtps", "LOGIN", "smtps://me@example.org@%s?"},
	} {
		address, caFile, mails := mailServer(t, c.mode, c.mechanism)
		target := mustParseTarget(t, fmt.Sprintf(c.url, address)+"from=me@example.org&to=ops+a@example.org&ca-file="+caFile)
		if err := target.Send(t.Context(), n); err != nil {
			t.Fatalf("%v: %v", c, err)
		}
		var got map[string]string
		if err := mails.Decode(&got); err != nil {
			t.Fatal(err)
		}
		whole := strings.TrimSpace(got["Subject"]) == oneLine(n.Subject) && strings.ReplaceAll(got["Body"], "\r", "") == n.Text()
		if !whole || got["From"] != "me@example.org" || got["To"] != "ops+a@example.org" || got["Date"] == "" || got["Message-ID"] == "" {
			t.Errorf("%v: got %q", c, got)
		}
	}
}

func TestMailRefusals(t *testing.T) {
	plain, _, _ := mailServer(t, "plain", "PLAIN")
	secure, caFile, _ := mailServer(t, "starttls", "LOGIN")
	t.Setenv(passwordVariable, "hunter3")
	for _, c := range []struct {
		url, want string
		kind      errs.Kind
	}{
		{"smtp://" + plain + "?to=nobody@example.org", "no such user", errs.Invalid},
		{"smtp://" + plain + "?to=a@example.org&tls=required", "does not support STARTTLS", errs.Unavailable},
		{"smtp://me@" + secure + "?to=a@example.org&tls=required", "unknown authority", errs.Invalid},
		{"smtp://me@" + secure + "?to=a@example.org&tls=required&ca-file=" + caFile, "535", errs.Invalid},
	} {
		err := mustParseTarget(t, c.url+"&from=me@example.org").Send(t.Context(), notice)
		if !errs.Is(err, c.kind) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: got %v (%s), want %q (%s)", c.url, err, errs.KindOf(err), c.want, c.kind)
		}
	}
}
