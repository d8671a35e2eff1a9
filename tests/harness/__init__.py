"""Helpers of the Python scripts in tests/ and bench/, which put tests/ on their path. Needs Python 3.11."""
