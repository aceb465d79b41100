package tmpl_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

func structuredSample(t testing.TB) tmpl.Data {
	t.Helper()
	data := sample()
	for name, text := range map[string]string{
		"hosts": `["b", "a", "b"]`,
		"db":    `{"size": 10000000, "ratio": 0.5, "version": 1.10, "tls": false, "none": null, "users": [{"name": "on"}]}`,
	} {
		if err := data.AddStructured(name, text); err != nil {
			t.Fatal(err)
		}
	}
	return data
}

func TestValuesAndFunctions(t *testing.T) {
	for text, want := range map[string]string{
		"{{ range $k, $v := .Vars.db }}{{ $k }}={{ $v }} {{ end }}":                                 "none= ratio=0.5 size=10000000 tls=false users=[map[name:on]] version=1.10 ",
		"{{ eq .Vars.db.size 10000000 }} {{ quote .Vars.db.size }}":                                 `true "10000000"`,
		"{{ .Machine.CPUs }} {{ .Machine.MemoryMiB }} {{ .Machine.Interface }} {{ .Machine.Zone }}": "8 16384 eth0 zone-a",

		"{{ add .Vars.port 1 2 }} {{ sub 1 `010` }} {{ div 7 2 }} {{ mod 7 2 }} {{ max 1 `3` }} {{ min 2 1 }}": "2184 -9 3 1 3 1",
		"{{ mulf 0.29 100 | int }} {{ mulf .Vars.db.size .Vars.db.ratio }} {{ divf 7 2 | ceil }}":              "29 5000000 4",

		"{{ .Vars.gone | default 1 }} {{ default 2 $.Vars.gone.deeper }} {{ .Vars.port | default 3 }}":                  "1 2 2181",
		"{{ .Vars.db.tls | default true }} {{ .Vars.db.none | default 1 }} {{ .Machine.Zone | default 1 }}":             "false 1 zone-a",
		"{{ range .Vars.db.users }}{{ .role | default .name }}{{ end }}{{ range .Vars.gone | default list }}x{{ end }}": "on",

		"{{ join (uniq .Vars.hosts | sortAlpha) `,` }} {{ first .Vars.hosts }}{{ first list }} {{ join (keys .Vars) `,` }}": "a,b b db,hosts,port",
		"{{ join (concat (until 2) (append (without .Vars.hosts `b`) 7)) `` }} {{ has `a` .Vars.hosts }}":                   "01a7 true",
		"{{ .Machine.Address | split `.` | last }} {{ ` a-b ` | trim | replace `-` `_` }} {{ ternary 1 2 `false` }}":        "1 a_b 2",
		"{{ b64enc `a` | b64dec }} {{ (fromJson `{\"a\": 1}`).a }} {{ hasKey .Vars `db` }}":                                 "a 1 true",
		"{{ dict `b` `<` `a` (list 1) | toJson }}":                                                                          `{"a":[1],"b":"<"}`,
		"db:{{ toYaml .Vars.db | nindent 1 }}":                                                                              "db:\n none: null\n ratio: 0.5\n size: 10000000\n tls: false\n users:\n   - name: \"on\"\n version: 1.10",
		"{{ toYaml (list .Vars.port `22:22` ``) }}":                                                                         "- \"2181\"\n- \"22:22\"\n- \"\"",

		// These are as in release 0.2.0.
		"[{{ index .Vars `gone` }}] {{ eq (index .Vars `gone`) `` }} {{ index `a` 0 }}": "[] true 97",
		"{{ .Machine }}": "{zk-1 zk-1.provisionr.internal 1 192.0.2.1 zk m-aaaaaaaaaaaaaaaa}",
	} {
		if got, err := tmpl.Render(text, structuredSample(t)); err != nil || string(got) != want {
			t.Errorf("Render(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestFunctionsFailOnBadInput(t *testing.T) {
	for text, want := range map[string]string{
		"{{ add `1G` 1 }}":                    `"1G" is not a whole number`,
		"{{ mul 4294967296 4294967296 }}":     "out of range",
		"{{ div 1 0 }}":                       "division by zero",
		"{{ divf 1 0 }}":                      "division by zero",
		"{{ b64dec `!` }}":                    "illegal base64",
		"{{ trim .Vars.hosts }}":              "a list is not text",
		"{{ trim }}":                          "wrong number of arguments",
		"{{ .Vars.hosts | join `,` }}":        "join takes the list first",
		"{{ .Vars.db.gone }}":                 `no entry for key "gone"`,
		"{{ .Vars.gone | trim | default 1 }}": `no entry for key "gone"`,
		"{{ .Machine.Nmae | default 1 }}":     "can't evaluate field Nmae",
		"{{ now }}":                           "not defined",
		"{{ set (dict) `a` 1 }}":              "not defined",
		"{{ secret `a` | b64enc | int }}":     "the reason is hidden",
	} {
		if got, err := tmpl.Render(text, structuredSample(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Render(%q) = %q, %v, want an error with %q", text, got, err, want)
		}
	}
}

func TestLimitsHoldBeforeFunctionsAllocate(t *testing.T) {
	const lines = "(repeat 100000 `\n`)"
	for _, text := range []string{
		"{{ repeat 1000000000 `ab` }}",
		"{{ until 1000000000 }}",
		"{{ until -1000000000 }}",
		"{{ indent 100000 " + lines + " }}",
		"{{ replace `` " + lines + " " + lines + " }}",
		"{{ split `` (repeat 1000000 `a`) }}",
		"{{ $x := list 1 }}{{ range 60 }}{{ $x = list $x $x }}{{ end }}",
		"{{ $x := 1 }}{{ range 200 }}{{ $x = dict `a` $x }}{{ end }}",
		"{{ $x := repeat 300000 `a\n` }}{{ range 50 }}{{ $x = dict `a` $x }}{{ end }}{{ toYaml $x }}",
		"{{ printf `%1000000v` (until 1000) }}",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := tmpl.Render(text, sample())
		runtime.ReadMemStats(&after)
		if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; err == nil || mib > 32 {
			t.Errorf("Render(%q) allocated %d MiB and returned %v, want at most 32 and an error", text, mib, err)
		}
	}
}

// Check renders with sample values. It must accept a template that fails only because of those samples (true), and reject one that
// would fail with any values (false).
func TestPlaceholdersFailOnlyBadTemplates(t *testing.T) {
	for text, good := range map[string]bool{
		"{{ (secret `a` | b64dec | fromJson).user }}":                      true,
		"{{ (index .Vars.db .Machine.Zone).address }}":                     true,
		"{{ range members `db` }}{{ index $.Vars.hosts .Index }}{{ end }}": true,
		"{{ add `a` 1 }}":                            false,
		"{{ secret `a` | trim }}{{ .Vars.gone }}":    false,
		"{{ secret `a` | trim }}{{ .Machine.Nmae }}": false,
		"{{ secret `a` | trim 1 }}":                  false,
		"{{ secret `a` | repeat 1000000 }}":          false,
	} {
		if err := (&tmpl.Budget{Operations: 1_000_000}).Check(text, structuredSample(t)); (err == nil) != good {
			t.Errorf("Check(%q) = %v, want it to pass: %v", text, err, good)
		}
	}
}

// A structured variable must be a single JSON list or map of limited depth. "port" is refused because the sample already has that name.
func TestBadStructuredVariablesAreRefused(t *testing.T) {
	deep := strings.Repeat("[", 200) + strings.Repeat("]", 200)
	for name, text := range map[string]string{"port": "[]", "open": "[", "two": "[] []", "number": "1", "deep": deep} {
		if data := sample(); data.AddStructured(name, text) == nil {
			t.Errorf("the variable %s was accepted, want an error", name)
		}
	}
}

func FuzzStructuredVariable(f *testing.F) {
	f.Add(`{"a": [1, 1.10, null, "on"]}`)
	f.Fuzz(func(t *testing.T, text string) {
		data := sample()
		if len(text) > 1000 || data.AddStructured("v", text) != nil {
			return
		}
		if _, err := tmpl.Render("{{ toJson .Vars.v | fromJson | toYaml }}", data); err != nil {
			t.Error(err)
		}
	})
}
