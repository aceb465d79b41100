package model

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
)

// parseScalar parses text as a value of the named shape, a type in AWS's API model, and records any problems. It returns nil if the
// text does not match the shape's type.
func (c *checker) parseScalar(name, text, path string) any {
	shape := c.service.Shapes[name]
	bad := func(what string) any {
		c.report(InvalidParameterValue, name, path, fmt.Sprintf("%q is not %s", shorten(text), what))
		return nil
	}
	switch shape.Type {
	case "string", "character":
		c.checkString(name, text, path)
		return text
	case "boolean":
		if text != "true" && text != "false" {
			return bad("a boolean")
		}
		return text == "true"
	case "integer":
		v, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return bad("an integer")
		}
		c.checkRange(name, float64(v), path)
		return v
	case "long":
		v, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return bad("a long")
		}
		c.checkRange(name, float64(v), path)
		return v
	case "float", "double":
		v, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return bad("a number")
		}
		c.checkRange(name, v, path)
		return v
	case "timestamp":
		if _, err := time.Parse(time.RFC3339, text); err != nil {
			return bad("a time")
		}
		return text
	case "blob":
		if _, err := base64.StdEncoding.DecodeString(text); err != nil {
			return bad("base64")
		}
		return text
	}
	return bad("of a known type but " + shape.Type)
}

// checkString checks a string's enumeration, length and pattern.
func (c *checker) checkString(name, text, path string) {
	shape := c.service.Shapes[name]
	if len(shape.Enum) > 0 && !slices.Contains(shape.Enum, text) {
		c.report(InvalidParameterValue, name, path, fmt.Sprintf("%q is not a value of %s", shorten(text), name))
	}
	if !utf8.ValidString(text) {
		c.report(InvalidParameterValue, name, path, "is not UTF-8")
	}
	c.checkLength(name, utf8.RuneCountInString(text), path)
	if shape.Pattern == "" {
		return
	}
	if re := c.compilePattern(shape.Pattern); re != nil && !re.MatchString(text) {
		c.report(InvalidParameterValue, name, path, fmt.Sprintf("%q does not match %s", shorten(text), shape.Pattern))
	}
}

// compilePattern compiles and caches a pattern from the model. It returns nil for a pattern that RE2 does not support, such as one with
// look-ahead, so that pattern is not checked.
func (c *checker) compilePattern(text string) *regexp.Regexp {
	re, cached := c.patterns[text]
	if cached {
		return re
	}
	re, err := regexp.Compile("^(?:" + text + ")$")
	if err != nil {
		re = nil
	}
	if c.patterns == nil {
		c.patterns = make(map[string]*regexp.Regexp)
	}
	c.patterns[text] = re
	return re
}

func (c *checker) checkLength(name string, n int, path string) {
	shape := c.service.Shapes[name]
	tooShort := shape.Min != nil && n < int(*shape.Min)
	tooLong := shape.Max != nil && n > int(*shape.Max)
	if tooShort || tooLong {
		c.report(InvalidParameterValue, name, path, fmt.Sprintf("the length %d is out of bounds", n))
	}
}

func (c *checker) checkRange(name string, v float64, path string) {
	shape := c.service.Shapes[name]
	tooSmall := shape.Min != nil && v < *shape.Min
	tooLarge := shape.Max != nil && v > *shape.Max
	if tooSmall || tooLarge {
		c.report(InvalidParameterValue, name, path, fmt.Sprintf("%v is out of bounds", v))
	}
}

// shorten truncates a value for an error message, to keep the message readable and to avoid printing secrets such as user-data in full.
func shorten(text string) string {
	if len(text) > 64 {
		return text[:64] + "…"
	}
	return text
}
