// Package lists filters, sorts and pages the rows of the console's tables. The user's choices are stored in the query parameters of the
// page's URL.
package lists
