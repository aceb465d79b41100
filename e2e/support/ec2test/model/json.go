package model

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// JSONRequest decodes the body of a request in AWS's JSON protocol, and validates it against the API model.
func (s *Service) JSONRequest(action string, body []byte) (map[string]any, []Problem) {
	op := s.Operations[action]
	if op == nil || op.Input == nil {
		return nil, []Problem{{Path: action, Text: "is not an action with an input"}}
	}
	return s.checkJSON(op.Input.Shape, body)
}

// JSONAnswer validates the body of a successful JSON response.
func (s *Service) JSONAnswer(action string, body []byte) []Problem {
	op := s.Operations[action]
	if op == nil || op.Output == nil {
		return []Problem{{Path: action, Text: "is not an action with an output"}}
	}
	_, problems := s.checkJSON(op.Output.Shape, body)
	return problems
}

func (s *Service) checkJSON(shape string, body []byte) (map[string]any, []Problem) {
	c := &checker{service: s}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	var tree map[string]any
	if err := decoder.Decode(&tree); err != nil {
		c.report("SerializationException", "", "", "not a JSON object: "+err.Error())
		return nil, c.problems
	}
	c.checkJSONValue(shape, tree, "")
	return tree, c.problems
}

func (c *checker) checkJSONValue(shapeName string, value any, path string) {
	shape := c.service.Shapes[shapeName]
	reportWrongType := func() { c.report(InvalidParameterValue, shapeName, path, fmt.Sprintf("is not a %s", shape.Type)) }
	switch shape.Type {
	case "structure":
		object, ok := value.(map[string]any)
		if !ok {
			reportWrongType()
			return
		}
		for _, member := range slices.Sorted(maps.Keys(object)) {
			ref := shape.Members[member]
			if ref == nil {
				c.report(UnknownParameter, shapeName, join(path, member), "the member is not of the model's "+shapeName)
				continue
			}
			c.checkJSONValue(ref.Shape, object[member], join(path, member))
		}
		for _, member := range shape.Required {
			if _, ok := object[member]; !ok {
				c.report(MissingParameter, shapeName, join(path, member), "the required member is missing")
			}
		}
	case "list":
		list, ok := value.([]any)
		if !ok {
			reportWrongType()
			return
		}
		c.checkLength(shapeName, len(list), path)
		for i, v := range list {
			c.checkJSONValue(shape.Member.Shape, v, join(path, strconv.Itoa(i)))
		}
	case "string":
		if text, ok := value.(string); ok {
			c.checkString(shapeName, text, path)
		} else {
			reportWrongType()
		}
	case "boolean":
		if _, ok := value.(bool); !ok {
			reportWrongType()
		}
	default:
		if number, ok := value.(json.Number); !ok {
			reportWrongType()
		} else if shape.Type != "timestamp" {
			c.parseScalar(shapeName, number.String(), path)
		}
	}
}
