package text_test

import (
	"testing"

	"github.com/provisionr/provisionr/internal/text"
)

func TestTruth(t *testing.T) {
	// Each key is the expected result: {value, known}.
	for want, spellings := range map[[2]bool][]string{
		{false, true}: {"", " \n", "False", "NO", "off", "f", "0", "0.0", "-0", "null", "None", `"false"`, "<no value>", "false\r\nno"},
		{true, true}:  {"true", "Yes", "t", "1", "17", "on\n"},
		{true, false}: {"flase", "inactive", "NaN", "true\nfalse"},
	} {
		for _, s := range spellings {
			if value, known := text.Truth(s); [2]bool{value, known} != want {
				t.Errorf("%q: got %t, %t, want %v", s, value, known, want)
			}
		}
	}
}
