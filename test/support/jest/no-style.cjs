// Stands in for the style sheets that the components of the dashboard import.
