"""The web console in a headless Chromium, as its user sees it."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

import attrs
import pytest
from selenium.webdriver import Chrome, ChromeOptions, ChromeService, Keys
from selenium.webdriver.common.by import By
from support.waiting import wait_until

from pycluster.bench.browser import CHROMIUM_FLAGS

PHONE_WIDTH, DESKTOP_WIDTH = 360, 1240


@attrs.frozen
class ConsolePage:
    """An open console."""

    driver: Chrome

    def text(self, selector: str) -> str:
        """Return the visible text of the matching elements, in one step because the page replaces them."""
        script = (
            "return [...document.querySelectorAll(arguments[0])]"
            ".filter(each => each.checkVisibility()).map(each => each.innerText).join('\\n')"
        )
        return str(self.driver.execute_script(script, selector))

    def wait_for(self, selector: str, part: str) -> str:
        """Wait until the visible text of `selector` contains `part`, and return that text."""
        text = ""

        def is_shown() -> bool:
            nonlocal text
            return part in (text := self.text(selector))

        try:
            wait_until(is_shown, f"{part!r} in {selector}")
        except AssertionError as exc:
            exc.add_note(self.text("main"))
            raise
        return text

    def log_in(self, password: str) -> None:
        """Type a password for the default user into the form, which has the focus."""
        self.wait_for("#login", "Log in")
        self.driver.switch_to.active_element.send_keys(password, Keys.ENTER)

    def opacity(self) -> float:
        """Return the opacity of the figures, which are dimmed while they are stale."""
        return float(self.driver.find_element(By.ID, "figures").value_of_css_property("opacity"))

    def resize(self, width: int, height: int = 900) -> None:
        """Set the size of the viewport, which may be narrower than a window can be."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def overflowing(self) -> list[str]:
        """Return the parts of the page that are wider than their space."""
        script = (
            "return [...document.querySelectorAll('html, section, section > div')]"
            ".filter(each => each.scrollWidth > each.clientWidth + 1).map(each => each.id || each.innerText)"
        )
        return list(self.driver.execute_script(script))


@contextmanager
def open_console(url: str) -> Iterator[ConsolePage]:
    """Open `url` in a new browser that can reach no other host, or skip the test if there is no browser."""
    browser, driver_program = shutil.which("chromium"), shutil.which("chromedriver")
    if not (browser and driver_program):
        pytest.skip("needs Chromium and its driver (Debian: apt install chromium chromium-driver)")
    options = ChromeOptions()
    options.binary_location = browser
    # A cluster's certificate authority is in no trust store.
    options.accept_insecure_certs = True
    for flag in CHROMIUM_FLAGS:
        options.add_argument(flag.replace("127.0.0.1", str(urlsplit(url).hostname)))
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")
    with Chrome(options, ChromeService(driver_program)) as driver:
        page = ConsolePage(driver)
        page.resize(DESKTOP_WIDTH)
        driver.get(url)
        yield page
