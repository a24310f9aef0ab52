"""Tests of the reliable fetch."""
