package selector

import "strconv"

// Equality returns a header and a value that the selector requires. A message can match only if the [IndexValue] of
// that header equals the returned value. A caller can then look selectors up instead of evaluating all of them. That
// works for a selector such as "id = 'a'" or "id = 7 AND size > 10". For any other selector, and for a nil Selector,
// header is empty.
func (s *Selector) Equality() (header, value string) {
	if s == nil {
		return "", ""
	}
	return findEquality(s.root)
}

func findEquality(e expr) (header, value string) {
	switch e := e.(type) {
	case andExpr:
		for _, term := range e {
			if header, value = findEquality(term); header != "" {
				return header, value
			}
		}
	case *comparisonExpr:
		for _, operands := range [][2]expr{{e.left, e.right}, {e.right, e.left}} {
			h, isHeader := operands[0].(*headerExpr)
			literal, isLiteral := operands[1].(*literalExpr)
			if e.operator == "=" && isHeader && isLiteral && h.defaultValue.typ == typeNull && literal.value.typ != typeBool {
				return h.name, literal.value.indexValue()
			}
		}
	}
	return "", ""
}

// IndexValue returns a form of a header's value that is the same for all spellings of one number, such as 7 and 7.0.
func IndexValue(text string) string {
	v := stringValue(text)
	return v.indexValue()
}

func (v *value) indexValue() string {
	number, ok := v.asNumber()
	switch {
	case !ok:
		return v.text
	case number.asFloat() == 0: // This includes -0.
		return "0"
	}
	return strconv.FormatFloat(number.asFloat(), 'g', -1, 64)
}
