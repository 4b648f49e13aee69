// Package selector parses and evaluates JMS message selectors.
//
// [Parse] accepts the complete language of the Java Message Service specification 2.0, section 3.8.1, which is
// unchanged from version 1.1:
//
//	type = 'order' AND (amount > 100 OR customer IN ('ann', 'bob')) AND note NOT LIKE 'test%' AND region IS NOT NULL
//
// Keywords are case-insensitive. Header names and strings are case-sensitive. A comparison with a missing header is
// unknown, as in SQL's three-valued logic, and a [Selector] matches only if its result is true.
//
// STOMP headers have no types, so their values are converted as needed. A string compared with a number is parsed as a
// number. A string compared with TRUE or FALSE, or used as a condition, is true if it equals "true" in any case. Where
// the specification is silent or depends on types, the package follows ActiveMQ Classic over STOMP. testdata/cases.txt
// records ActiveMQ's results and the differences.
//
// The package also supports these ActiveMQ extensions: the % operator, the prefix "convert_string_expressions:", which
// has no effect because strings are always converted, and the prefix "hyphenated_props:", which allows hyphens in
// names.
//
// The length, the nesting depth and the number of operators of a selector are limited. Only LIKE and comparisons of
// strings take longer for a longer header, and their time is linear. The package imports only the standard library.
//
// Start with selector.go. lexer.go and parser.go build the syntax tree, and expr.go evaluates it.
//
// This package is not a supported API and may change in any release.
package selector
