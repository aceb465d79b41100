// Package lists filters, sorts and pages the rows of the console's tables. What a person has chosen is in the page's address.
package lists
