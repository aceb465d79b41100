package released

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var quoted = regexp.MustCompile("`([^`]+)`")

// announced returns what the newest entry of the changelog has in backticks.
func announced(t *testing.T) (names []string) {
	t.Helper()
	text, err := os.ReadFile(repository + "/CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range quoted.FindAllStringSubmatch(strings.Split(string(text), "\n## ")[1], -1) {
		names = append(names, strings.TrimPrefix(strings.Join(strings.Fields(match[1]), " "), "provisionr "))
	}
	return names
}

// names returns the ways in which the changelog can name a change, the most exact first. TestNamesOfChanges has examples.
func (c change) names() []string {
	kind, item, _ := strings.Cut(c.item, " ")
	switch kind {
	case "provisionr":
		return c.commandNames(strings.Fields(item))
	case "REST", "defaults":
		return []string{c.part}
	case "package":
		return []string{strings.TrimSuffix(path.Base(strings.Replace(item, "/v1", "v1", 1))+"."+strings.NewReplacer("(*", "", ")", "").Replace(c.part), ".")}
	}
	_, name, _ := strings.Cut(item, ".v1.") // a message, an enum or a service
	return []string{strings.TrimSuffix(name+"."+c.part, ".")}
}

func (c change) commandNames(command []string) (names []string) {
	flag, _, _ := strings.Cut(c.part, " ")
	if alias, ok := strings.CutPrefix(c.part, "alias "); ok {
		command = append(command[:len(command)-1], alias)
	}
	if !strings.HasPrefix(flag, "-") {
		return []string{strings.Join(command, " ")}
	}
	if !strings.HasPrefix(flag, "--") {
		flag = c.was // A shorthand goes with its flag.
	}
	// A flag that subcommands share can be named once, with their parent.
	for n := len(command); n > 0; n-- {
		names = append(names, strings.Join(command[:n], " ")+" "+flag)
	}
	if len(command) == 0 {
		return []string{flag}
	}
	return names
}

func TestNamesOfChanges(t *testing.T) {
	for c, want := range map[change][]string{
		{item: "provisionr cluster init"}:                                {"cluster init"},
		{item: "provisionr cluster remove", part: "alias remove-member"}: {"cluster remove-member"},
		{item: "provisionr get pools", part: "--watch"}:                  {"get pools --watch", "get --watch"},
		{item: "provisionr get", part: "-w", was: "--watch"}:             {"get --watch"},
		{item: "provisionr get", part: "--output json"}:                  {"get --output"},
		{item: "message provisionr.v1.PoolSpec", part: "min_size"}:       {"PoolSpec.min_size"},
		{item: "service provisionr.v1.PoolService"}:                      {"PoolService"},
		{item: "package client", part: "New"}:                            {"client.New"},
		{item: "package proto/agent/v1", part: "(*Hello).Reset"}:         {"agentv1.Hello.Reset"},
		{item: "REST", part: "GET /v1/pools"}:                            {"GET /v1/pools"},
		{item: "defaults of pool/web in web.yaml", part: "spec.mode"}:    {"spec.mode"},
	} {
		if got := c.names(); !slices.Equal(got, want) {
			t.Errorf("%s %s is named %q, want %q", c.item, c.part, got, want)
		}
	}
}
