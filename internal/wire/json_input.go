package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// syntaxError explains why data is not JSON, and returns nil if it is. It quotes
// at most one character, because the body may contain a secret.
func syntaxError(data []byte) error {
	bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(data, new(json.RawMessage)))
	if !ok {
		return nil
	}
	at := max(int(bad.Offset)-1, 0)
	for at > 0 && !utf8.RuneStart(data[at]) { // the offset follows the whole character
		at--
	}
	before, cause := data[:at], bad.Error()
	switch r, _ := utf8.DecodeRune(data[at:]); {
	case !strings.HasPrefix(cause, "invalid character") || strings.Contains(cause, " in string "):
	case (r == '}' || r == ']') && bytes.HasSuffix(bytes.TrimSpace(before), []byte(",")):
		cause = fmt.Sprintf("trailing comma before %q: remove it", r)
	case r == '/' || r == '#':
		cause = "JSON does not allow comments"
	case strings.ContainsRune("'‘’“”", r):
		cause = fmt.Sprintf("unexpected %c: names and strings need plain double quotes", r)
	case r >= utf8.RuneSelf:
		cause = fmt.Sprintf("unexpected character %U", r)
	case strings.HasSuffix(cause, "object key string"):
		cause = "expected a field name in double quotes"
	}
	line, column := bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])+1
	return fmt.Errorf("invalid JSON (line %d:%d): %s", line, column, cause)
}

// hasBytes reports whether m contains bytes whose spelling in JSON matters.
func hasBytes(m protoreflect.Message) (found bool) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
			found = field.Kind() == protoreflect.BytesKind && field.Name() != "instance"
		case field.IsList(), field.IsMap():
			found = true // too rare to search
		default:
			found = hasBytes(v.Message())
		}
		return !found
	})
	return found
}

// prepareObject applies the rules that protojson lacks to the JSON text of a
// message, in place. It leaves all other errors for protojson to report.
func prepareObject(data []byte, message protoreflect.MessageDescriptor) error {
	in := json.NewDecoder(bytes.NewReader(data))
	if open, _ := in.Token(); open != json.Delim('{') {
		return nil
	}
	for left := message.Fields().Len(); left > 0 && in.More(); left-- {
		key, _ := in.Token()
		name, _ := key.(string)
		if message.Name() == "SessionRef" && (name == "sessionId" || name == "session_id") {
			if before, ok := bytes.CutSuffix(data[:in.InputOffset()], []byte(`"`+name+`"`)); ok {
				copy(data[len(before):], fmt.Sprintf("%-*s", len(name)+2, `"id"`)) // padding keeps error positions
			}
		}
		field := message.Fields().ByJSONName(name)
		if field == nil {
			field = message.Fields().ByTextName(name)
		}
		if value := nextValue(in, data); field != nil {
			if err := prepareField(value, field); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextValue returns the part of data that is in's next value, or nil on an error.
func nextValue(in *json.Decoder, data []byte) []byte {
	var value json.RawMessage
	if in.Decode(&value) != nil {
		return nil
	}
	end := int(in.InputOffset())
	return data[end-len(value) : end]
}

func prepareField(data []byte, field protoreflect.FieldDescriptor) error {
	if !field.IsList() {
		return prepareValue(data, field)
	}
	in := json.NewDecoder(bytes.NewReader(data))
	if open, _ := in.Token(); open != json.Delim('[') {
		return nil
	}
	for left := MaxFramesPerRequest; left > 0 && in.More(); left-- { // no request has a longer list
		if err := prepareValue(nextValue(in, data), field); err != nil {
			return err
		}
	}
	return nil
}

func prepareValue(data []byte, field protoreflect.FieldDescriptor) error {
	if field.Message() != nil {
		return prepareObject(data, field.Message())
	}
	// An instance is random and never read back, so its spelling does not matter.
	var text string
	if field.Kind() != protoreflect.BytesKind || field.Name() == "instance" || json.Unmarshal(data, &text) != nil {
		return nil
	}
	// protojson drops leftover bits, so plain text would be stored as garbage.
	encoding := base64.RawStdEncoding
	if strings.ContainsAny(text, "-_") {
		encoding = base64.RawURLEncoding
	}
	if _, err := encoding.Strict().DecodeString(strings.TrimRight(text, "=\r\n")); err != nil {
		return fmt.Errorf("field %s is %q: want bytes in base64; as base64, that text is %q", field.JSONName(), clip(text), clip(base64.StdEncoding.EncodeToString([]byte(text))))
	}
	return nil
}
