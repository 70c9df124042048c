package transfer

import "bytes"

// simplePair returns the fields of a line that has only a key and a value, both strings without escapes.
// It returns nil for any other text. Most files consist of such lines, and the general decoder would take a
// third of kvcli's CPU time for them.
func simplePair(line []byte) fields {
	key, rest := cutString(line, "{", `"key"`, ":")
	value, rest := cutString(rest, ",", `"value"`, ":")
	if string(bytes.Trim(rest, " \r\n")) != "}" {
		return nil
	}
	return fields{"key": bytes.Clone(key), "value": bytes.Clone(value)} // the caller reuses the line
}

// cutString skips the given tokens and the spaces after each. It returns the string that follows, with its
// quotes, and the remaining text. Both are nil if the text differs, or if the string needs decoding.
func cutString(text []byte, tokens ...string) (quoted, rest []byte) {
	for _, token := range tokens {
		after, ok := bytes.CutPrefix(text, []byte(token))
		if !ok {
			return nil, nil
		}
		text = bytes.TrimLeft(after, " ")
	}
	if len(text) == 0 || text[0] != '"' {
		return nil, nil
	}
	for i := 1; i < len(text) && text[i] >= ' ' && text[i] != '\\'; i++ {
		if text[i] == '"' {
			return text[:i+1], text[i+1:]
		}
	}
	return nil, nil
}
