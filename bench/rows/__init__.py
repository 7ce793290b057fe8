"""What is measured, as data: the kinds of work, and tables of rows with their floors and targets."""
