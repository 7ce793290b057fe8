"""The web console: the page and the data that it polls."""
