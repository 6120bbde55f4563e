package protoscan

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"unicode/utf16"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// ToUTF8 returns a copy of JSON text in UTF-8, without a byte order mark. JSON
// starts with an ASCII character, so a zero byte identifies unmarked UTF-16.
func ToUTF8(data []byte) ([]byte, error) {
	var order binary.ByteOrder
	switch {
	case len(data) < 2:
	case bytes.Contains(data[:min(len(data), 4)], []byte{0, 0}):
		return nil, errors.New("the body is UTF-32 or binary data: want JSON in UTF-8")
	case data[0] == 0xff && data[1] == 0xfe, data[1] == 0:
		order = binary.LittleEndian
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0:
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		text := utf16.Decode(units)
		if len(data)%2 != 0 || !slices.Equal(utf16.Encode(text), units) {
			return nil, errors.New("the body is truncated or invalid UTF-16: send UTF-8, and use curl's --data-binary for files")
		}
		data = []byte(string(text))
	}
	return bytes.Clone(bytes.TrimPrefix(data, []byte("\ufeff"))), nil
}

// A Visitor gets the first token of a field's value, or of an item if the field is a list.
type Visitor func(field protoreflect.FieldDescriptor, token json.Token) error

// WalkJSON visits the messages and enums within a message, until the first error.
func WalkJSON(text []byte, message protoreflect.MessageDescriptor, visit Visitor) error {
	w := walker{in: json.NewDecoder(bytes.NewReader(text)), visit: visit}
	if token, err := w.in.Token(); token != json.Delim('{') {
		return err
	}
	return w.object(message)
}

type walker struct {
	in      *json.Decoder
	visit   Visitor
	skipped json.RawMessage
}

// object reads what follows an opening brace.
func (w *walker) object(message protoreflect.MessageDescriptor) error {
	for {
		token, err := w.in.Token()
		name, isName := token.(string)
		if !isName {
			return err
		}
		field := cmp.Or(message.Fields().ByJSONName(name), message.Fields().ByTextName(name))
		if field != nil && (field.Message() != nil || field.Enum() != nil) {
			err = w.value(field, field.IsList())
		} else {
			err = w.in.Decode(&w.skipped)
		}
		if err != nil {
			return err
		}
	}
}

func (w *walker) value(field protoreflect.FieldDescriptor, isList bool) error {
	token, err := w.in.Token()
	if err != nil || token == nil {
		return err
	}
	if isList && token == json.Delim('[') {
		return w.list(field)
	}
	if err := w.visit(field, token); err != nil {
		return err
	}
	if token == json.Delim('{') && field.Message() != nil {
		return w.object(field.Message())
	}
	if _, opens := token.(json.Delim); opens {
		return errors.New("unexpected object or array")
	}
	return nil
}

// list reads what follows an opening bracket.
func (w *walker) list(field protoreflect.FieldDescriptor) error {
	for w.in.More() {
		if err := w.value(field, false); err != nil {
			return err
		}
	}
	_, err := w.in.Token()
	return err
}
