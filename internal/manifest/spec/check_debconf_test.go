package spec_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

func TestAnswersThatCannotTakeEffectAreRefused(t *testing.T) {
	const command = "commands: [{name: a, run: debconf-set-selections /a, creates: /b, before: [postfix]}]"
	for fields, want := range map[string]string{
		"os: {distribution: fedora, release: '42'}, packages: [{name: ab, debconf: {a/b: c}}]": "needs Debian or Ubuntu",
		onDebian + "packages: [{name: ab, absent: true, debconf: {a/b: c}}]":                   "asks no questions",
		onDebian + "packages: [{name: ab, debconf: {relayhost: c}}]":                           "is not the name of a question",
		onDebian + "packages: [{name: ab, debconf: {a/b: '{{ .Vars.c }}'}}]":                   `debconf["a/b"]`,
		onDebian + "packages: [postfix], services: [postfix], " + command:                      "cannot run before package postfix",
	} {
		if _, err := spec.Parse("pool.yaml", []byte(poolDocument("web", fields))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}
