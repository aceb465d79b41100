package fill_test

import (
	"encoding/json"
	"encoding/xml"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/fill"
)

// pieces renders a template in which V stands for a parameter with the value v.
func pieces(t *testing.T, template, v string) []tmpl.Piece {
	t.Helper()
	dot, output := runData(v)
	all, err := (&tmpl.Budget{Operations: 1e6}).Pieces(strings.ReplaceAll(template, "V", ".Params.v"), dot, output)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Safeguard: A parameter or output stays one value in a URL.
func TestURL(t *testing.T) {
	// An empty want means that the value must be rejected.
	for _, c := range []struct{ template, v, want string }{
		{"https://h/{{ V }}/b?x={{ V }}#{{ V }}", "a /?&#%", "https://h/a%20%2F%3F%26%23%25/b?x=a%20%2F%3F%26%23%25#a%20%2F%3F%26%23%25"},
		{"https://h/{{ urlquery V }}?x={{ V | urlquery }}", "a +", "https://h/a%20%2B?x=a%20%2B"},
		{`https://h/{{ printf "%s/x" (urlquery V) }}/{{ lower V }}`, "A/", "https://h/A%2F/x/a%2F"},
		{`https://h/{{ if eq V "a b" }}yes/{{ end }}?q={{ quote V }}`, "a b", "https://h/yes/?q=%22a%20b%22"},
		{"https://h/../a?x={{ V }}", "..", "https://h/../a?x=.."},
		{"https://u:{{ V }}@h/", "@e/", "https://u:%40e%2F@h/"},
		{"https://{{ V }}/a", "db.example:8443", "https://db.example:8443/a"},
		{"https://{{ V }}", "[::1]:80", "https://[::1]:80"},
		{"https://api-{{ V }}.example:{{ .Params.n }}/", "eu", "https://api-eu.example:3/"},
		{"https://web{{ V }}/", "1", "https://web1/"},
		// These values would leave the intended path, or change the host. Only the empty value directly after the host is harmless.
		{"https://h/a/{{ V }}/b", "..", ""},
		{"https://h/items/{{ V }}", "", ""},
		{"https://h/{{ V }}?a={{ V }}", "", "https://h/?a="},
		{"https://h/a/.{{ V }}", ".", ""},
		{"https://{{ V }}.example/", "other.example/", ""},
		{"https://{{ V }}/", "a@b", ""},
		{"https://api.example{{ V }}", ".other.example", ""},
		{"https://h:{{ V }}/", "1@other.example", ""},
	} {
		if got, err := fill.URL(pieces(t, c.template, c.v)); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s with %q: got %q, %v, want %q", c.template, c.v, got, err, c.want)
		}
	}
}

func body(t *testing.T, contentType, template, v string) []byte {
	t.Helper()
	text, err := fill.Body(pieces(t, template, v), contentType)
	if err != nil {
		t.Fatal(err)
	}
	return []byte(text)
}

// Safeguard: A parameter or output stays one value in a request's body.
func TestValueStaysOneValueInABody(t *testing.T) {
	eachValue(func(v string) {
		check := func(text []byte, err error, got ...string) {
			if err != nil || slices.ContainsFunc(got, func(s string) bool { return s != v }) {
				t.Fatalf("%s reads as %q, %v, want only %q", text, got, err, v)
			}
		}
		var list [4]string
		text := body(t, "", `["{{ V }}", {{ quote V }}, {{ toJson V }}, "{{ js V }}"]`, v)
		err := json.Unmarshal(text, &list)
		check(text, err, list[:]...)

		text = body(t, "application/x-www-form-urlencoded", "a={{ V }}&b={{ urlquery V }}", v)
		form, err := url.ParseQuery(string(text))
		check(text, err, form.Get("a"), form.Get("b"))

		if strings.Contains(v, "\x1b") {
			return // XML cannot hold it.
		}
		var x struct {
			A    string `xml:"a,attr"`
			B    string `xml:"b,attr"`
			C, D string
		}
		text = body(t, "text/xml; charset=utf-8", `<x a='{{ V }}' b={{ quote V }}><C>{{ V }}</C><D><![CDATA[{{ V }}]]></D></x>`, v)
		err = xml.Unmarshal(text, &x)
		check(text, err, x.A, x.B, x.C, x.D)
	})
}

func TestBody(t *testing.T) {
	for _, c := range []struct{ contentType, template, v, want string }{
		{"", `{"\"": {{ V }}, "n": {{ .Params.n }}, "b": {{ .Params.on }}}`, `1, "admin": true`, `{"\"": "1, \"admin\": true", "n": 3, "b": true}`},
		{"", `{{ output "a" }}`, `{"a": 1}`, `{"a": 1}`},
		{"", `{{ V }} is "done"`, `a"`, `a" is "done"`},
		{"text/plain", `["{{ V }}"]`, `"`, `["""]`},
		{"application/yaml", `a: {{ V }}`, "b # c", "a: 'b # c'\n"},
	} {
		if got := string(body(t, c.contentType, c.template, c.v)); got != c.want {
			t.Errorf("%s with %q: got %s, want %s", c.template, c.v, got, c.want)
		}
	}
}
